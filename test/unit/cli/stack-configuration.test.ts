/** Tests which keys of which stack the commands read. Pulumi's CLI is a fake that answers as version 3.206 does. */
import { queryConfiguration } from "../../../cli/query-pulumi";
import { loadStackSubject } from "../../../cli/stack-state";
import { runPulumi, runPulumiAsync } from "../../../core/configuration/run-pulumi";
import { mapValues } from "../../../core/engine/json";
import { readDecryptedKeys } from "../../../providers/lifecycle/stack-config";
import * as engine from "../../../providers/process/engine-process";

jest.mock("../../../core/configuration/run-pulumi");
jest.mock("../../../providers/process/engine-process", () => ({
  ...jest.requireActual<object>("../../../providers/process/engine-process"),
  findStackOption: jest.fn(),
  findConfigFileOption: jest.fn(),
}));

/** Only `acme/production` has a configuration, and `acme` is not the default organization. */
function fakePulumi(
  config: Readonly<Record<string, string>>,
  selected = "acme/pulumi-zookeeper/production",
): void {
  jest.mocked(runPulumiAsync).mockImplementation(async (args) => runPulumi(args, {}));
  jest.mocked(runPulumi).mockImplementation((args) => {
    const stack = args.includes("--stack") ? args[args.indexOf("--stack") + 1] : selected;
    const answer = (stdout: string, status = 0) =>
      ({ status, stdout, stderr: "" }) as ReturnType<typeof runPulumi>;
    if (args.includes("--show-name")) return answer(`${selected}\n`);
    if (!/^acme\/(.*\/)?production$/.test(stack ?? "")) return answer("", 255);
    return answer(
      JSON.stringify(args[0] === "config" ? mapValues(config, (value) => ({ value })) : { deployment: {} }),
    );
  });
}

test("keys of other namespaces are not read, even if they have the name of ours", async () => {
  fakePulumi({ "aws:region": "eu-west-1", "pulumi-zookeeper:active": "source", "other:active": "target" });
  expect(await queryConfiguration(undefined)).toEqual({ active: "source" });
});

test("a mistake in the project's own keys is named, instead of hiding the migration", async () => {
  fakePulumi({
    "aws:region": "eu-west-1",
    "pulumi-zookeeper:source": "{}",
    "pulumi-zookeeper:activ": "source",
  });
  const loading = loadStackSubject({ stack: "acme/production" });
  await expect(loading).rejects.toThrow(/activ: .*Did you mean active/);
  await expect(loading).rejects.not.toThrow("region");
});

describe("a rotated password is read from the stack of the right organization", () => {
  const resource = { selfUrn: "urn:pulumi:production::pulumi-zookeeper::type::name" };
  const config = { "pulumi-zookeeper:sshPassword": "rotated" };
  const expected = { sshPassword: "rotated" };

  test.each(["acme/production", undefined])("by a command or a provider with --stack %s", (stack) => {
    fakePulumi(config, stack && "acme/pulumi-zookeeper/staging");
    expect(readDecryptedKeys(resource, { stack }).texts).toEqual(expected);
    jest.mocked(engine.findStackOption).mockReturnValue(stack);
    expect(readDecryptedKeys(resource).texts).toEqual(expected);
  });

  test("but not from another stack that has been selected meanwhile", () => {
    fakePulumi(config);
    jest.mocked(engine.findStackOption).mockReturnValue(undefined);
    expect(readDecryptedKeys({ selfUrn: resource.selfUrn.replace("production", "staging") }).texts).toEqual(
      {},
    );
  });

  test.each(["--stack acme/a", "--stack=acme/a", "-s acme/a", "-sacme/a", "-ys acme/a --skip-preview"])(
    "%s",
    (words) => {
      const { findStackOption } = jest.requireActual<typeof engine>(
        "../../../providers/process/engine-process",
      );
      expect(findStackOption(["pulumi", "destroy", ...words.split(" ")])).toBe("acme/a");
    },
  );
});
