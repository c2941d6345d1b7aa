/** Any two quorums must share a host. Otherwise two operators could hold the lock at once. */
import { isQuorum } from "../../../core/journal/quorum";

const listSubsets = (hosts: number) =>
  Array.from({ length: 2 ** hosts }, (_, bits) =>
    Array.from({ length: hosts }, (__, index) => ((bits >> index) & 1) === 1),
  );

test.each([1, 2, 3, 4, 5, 6, 7, 8])("of %i hosts, any two quorums have one in common", (hosts) => {
  for (let source = 1; source <= hosts; source++) {
    const quorums = listSubsets(hosts).filter((present) => isQuorum(present, source));
    expect(quorums.length).toBeGreaterThan(0);
    expect(
      quorums.filter((a) => quorums.some((b) => !a.some((present, index) => present && b[index]))),
    ).toEqual([]);
  }
});

test("three source hosts are a quorum without the target, but three target hosts are not without the source", () => {
  expect(isQuorum([true, true, true, false, false, false])).toBe(true);
  expect(isQuorum([false, false, false, true, true, true])).toBe(false);
});

test("three old hosts are enough for a rollback if five new ones are gone", () => {
  expect(isQuorum([true, true, true, false, false, false, false, false])).toBe(true);
});

const SIZES = [1, 2, 3, 5].flatMap((source) => [3, 5, 7].map((target) => [source, target] as const));

test.each(SIZES)("with %i old and %i new hosts, any one host may be down", (source, target) => {
  const hosts = Array.from({ length: source + target }, (_, index) => index);
  const listAvailabilityWithHostDown = (down: number) => hosts.map((index) => index !== down);
  expect(hosts.filter((down) => !isQuorum(listAvailabilityWithHostDown(down), source))).toEqual([]);
});

test.each(SIZES)(
  "%i old hosts are enough without the %i new ones, unless it is a single one",
  (source, target) => {
    const present = Array.from({ length: source + target }, (_, index) => index < source);
    expect(isQuorum(present, source)).toBe(source > 1);
  },
);
