/** The statements of the canary, on fake servers. */
import { runCanary } from "../../../core/consumers/clickhouse/canary";
import { FakeHost } from "../runtime";
import { play } from "./scene";

const LEFT_OVER = "pulumi_zookeeper_canary_1_0badf00d";

/** @returns the statements that ck1 and ck2 got, without the SELECTs. Only ck2 leads. */
async function statements(version: string, ensemble?: string): Promise<string[][]> {
  let rows = 0;
  const fakes = ["ck1", "ck2"].map((name) => {
    const host = new FakeHost(name);
    let tables = [LEFT_OVER];
    const answer = (sql: string) => {
      const [, verb, table = ""] = /^(CREATE|DROP) TABLE .*?default\.(\w+)/.exec(sql) ?? [];
      tables = verb === "CREATE" ? [...tables, table] : tables.filter((one) => one !== table);
      if (sql.startsWith("INSERT")) rows = 2;
      if (sql.includes("DROP PARTITION")) rows = 1;
      if (sql.startsWith("SELECT is_leader")) return `${name === "ck2" ? 1 : 0}\t/clickhouse/canary\n`;
      if (sql.includes("system.tables")) return tables.map((one) => `${one}\n`).join("");
      return sql.startsWith("SELECT count()") ? `${rows}\n` : undefined;
    };
    return { host, fake: play(host, { version, answer }) };
  });
  const servers = fakes.map(({ host }) => ({ host, port: 8123, user: "ops", password: "secret" }));
  await runCanary(servers, { database: "default", migration: "migration-1", ensemble });
  return fakes.map(({ fake }) => fake.asked.filter((sql) => !sql.startsWith("SELECT")));
}

test("the leader alters, whichever host comes first: any other would ask it, as a user without a password", async () => {
  const alters = (await statements("18.16.1")).map(
    (asked) => asked.filter((sql) => sql.startsWith("ALTER")).length,
  );
  expect(alters).toEqual([0, 2]);
});

test.each([
  ["18.16.1", ""],
  ["25.8.2.1", " SYNC"],
])("%s drops the table of an earlier try first, and its own one last", async (version, sync) => {
  for (const [first, create = "", ...rest] of await statements(version)) {
    const table = /default\.\w+/.exec(create)?.[0];
    expect(first).toBe(`DROP TABLE IF EXISTS default.${LEFT_OVER}${sync}`);
    expect(table).not.toContain(LEFT_OVER);
    expect(rest.at(-1)).toBe(`DROP TABLE IF EXISTS ${table}${sync}`);
  }
});

test("if only an auxiliary ensemble moves, the table is made there", async () => {
  const [[, create] = []] = await statements("25.8.2.1", "cold");
  expect(create).toContain("ReplicatedMergeTree('cold:/clickhouse/pulumi_zookeeper_canary_1_");
});
