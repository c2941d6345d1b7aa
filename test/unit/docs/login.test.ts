import { readFileSync } from "node:fs";
import { join } from "node:path";
import { checkout } from "../../lab/layout";
import { fileBackend } from "../../lab/pulumi";

test.each(["getting-started.md", "troubleshooting.md"])(
  "%s recommends the backend on which the journeys kill Pulumi",
  (page) => {
    const text = readFileSync(join(checkout(), "docs", page), "utf8");
    expect(text).toContain(`pulumi login '${fileBackend("~")}'`);
  },
);
