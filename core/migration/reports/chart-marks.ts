/**
 * Marks fence, repoint and release on the charts of Grafana, if the user has set it up. The times are read from the
 * journal, so they are right even if the marks are posted later.
 *
 * If Grafana cannot be reached, the user is told, and the operation goes on. Nothing is marked twice, for example when
 * a report is written again.
 */
import type { Progress } from "../../engine/progress";
import type { Run } from "../../engine/journal";
import { timelineOf } from "../../engine/timeline";
import { annotationOf, MOMENTS, type AnnotationBody, type Moment } from "../../monitoring/annotation";
import { moveOf } from "../../report/switchovers";
import type { MigrationArgs } from "../args";

const ANSWER_WITHIN_MS = 5_000;

export async function markCharts(
  { grafana }: Pick<MigrationArgs, "grafana">,
  switchover: readonly Run[],
  progress: Progress,
): Promise<void> {
  if (!grafana || switchover.length === 0) return;
  try {
    for (const mark of marksOf(switchover)) {
      if (!(await isMarked(grafana, mark))) await ask(grafana, "/api/annotations", mark);
    }
  } catch (error) {
    progress.say(`not marked on ${grafana.url}: ${reasonOf(error)}`);
  }
}

/**
 * The marks for the first fence, the first repointing, and the release of the last writer, as far as they have
 * happened.
 */
export function marksOf(switchover: readonly Run[]): AnnotationBody[] {
  const spans = switchover.flatMap(timelineOf);
  const { title } = moveOf(switchover).plan;
  const times: Readonly<Record<Moment, string | undefined>> = {
    fence: spans.find(({ phase }) => phase === "fence")?.from,
    repoint: spans.find(({ phase }) => phase === "repoint")?.from,
    release: spans.findLast(({ phase }) => phase === "release")?.to,
  };
  return MOMENTS.flatMap((moment) => {
    const at = times[moment];
    return at === undefined ? [] : [annotationOf(moment, new Date(at), `${moment}: ${title}`)];
  });
}

type Grafana = NonNullable<MigrationArgs["grafana"]>;

async function isMarked(grafana: Grafana, { time, tags }: AnnotationBody): Promise<boolean> {
  const query = new URLSearchParams([["from", String(time)], ["to", String(time)], ...tagged(tags)]);
  const found = await ask(grafana, `/api/annotations?${query.toString()}`);
  return Array.isArray(found) && found.length > 0;
}

const tagged = (tags: readonly string[]) => tags.map((tag) => ["tags", tag]);

async function ask({ url, token }: Grafana, path: string, body?: AnnotationBody): Promise<unknown> {
  const method = body ? "POST" : "GET";
  const response = await fetch(`${url.replace(/\/+$/, "")}${path}`, {
    method,
    headers: { Authorization: `Bearer ${token}`, "Content-Type": "application/json" },
    body: body && JSON.stringify(body),
    signal: AbortSignal.timeout(ANSWER_WITHIN_MS),
  });
  if (!response.ok) {
    const next = [401, 403].includes(response.status)
      ? "; the token needs annotations:read and annotations:create"
      : "";
    throw new Error(`${method} ${path} was answered with ${response.status}${next}`);
  }
  return response.json();
}

/** The error of fetch only says that it failed. The reason is in its cause. */
function reasonOf(error: unknown): string {
  const { message, cause } = error as { message?: string; cause?: { message?: string } };
  return cause?.message ?? message ?? String(error);
}
