/** The report as an HTML page: one screen with the outcome and the next step, and the details folded below it. */
import type { Pause } from "../../engine/timeline";
import { formatPauseLength, listLongestPauses } from "../format-pauses";
import type { Report, ReportedStep, Row } from "../model";
import { renderDocument } from "./document";
import {
  CollapsibleSection,
  Diffs,
  Facts,
  Figures,
  formatDuration,
  formatTime,
  Lines,
  OnCall,
} from "./parts";
import { RunTable } from "./run-table";
import { Timeline } from "./timeline";
import { Verifications } from "./verifications";

export function renderReportPage(report: Report): string {
  return renderDocument(
    `${report.title} — ${report.outcome}`,
    <>
      <p class="kicker">
        pulumi-zookeeper · {report.migration} · {formatTime(report.whole.from)}
      </p>
      <h1>{report.title}</h1>
      <p>
        <Outcome report={report} />
      </p>
      <Figures figures={listFigures(report)} />
      {report.pauseSummaries.map((summary) => (
        <p>{summary}.</p>
      ))}
      {report.error !== undefined && (
        <div class="card note bad">
          <dd>{report.error}</dd>
        </div>
      )}
      <Facts facts={report.outlook} />
      <OnCall people={report.onCall} />
      <Details report={report} />
      <footer>
        Written {formatTime(report.written)} from the journal on the servers. Times are the operator's clock.
      </footer>
    </>,
  );
}

/** The sections that stay closed until the reader opens them. */
function Details({ report }: { report: Report }) {
  return (
    <>
      <CollapsibleSection title={report.outcome === "done" ? "What was moved" : "What was to be moved"}>
        <Facts
          facts={[...report.facts, ["by", formatOperators(report)], ["ended", formatTime(report.whole.to)]]}
        />
      </CollapsibleSection>
      <CollapsibleSection title="Timeline">
        <TimelineWithPauses report={report} />
      </CollapsibleSection>
      <CollapsibleSection title="Verified">
        <Verifications report={report} />
      </CollapsibleSection>
      {report.diffs.length > 0 && (
        <CollapsibleSection title="Edited files">
          <Diffs diffs={report.diffs} />
        </CollapsibleSection>
      )}
      <CollapsibleSection title="Accepted, and found before the move">
        <Lines lines={report.accepted.length > 0 ? report.accepted : ["No risks were accepted."]} />
        {report.found.length > 0 && <Facts facts={report.found} />}
      </CollapsibleSection>
      <CollapsibleSection title="The rollback">
        <p>{report.rollbackUntil}</p>
        {report.rollback.length > 0 && <Lines lines={report.rollback} numbered />}
      </CollapsibleSection>
      <CollapsibleSection title="Every step">
        {report.runs.map((run) => (
          <RunTable run={run} />
        ))}
      </CollapsibleSection>
      {report.before.length > 0 && (
        <CollapsibleSection title="Runs before this one">
          <Lines lines={report.before} />
        </CollapsibleSection>
      )}
    </>
  );
}

function TimelineWithPauses({ report }: { report: Report }) {
  return (
    <>
      <Timeline report={report} />
      {report.pauses.length > 1 && (
        <>
          <p class="soft">
            Writes were not possible for these times. A client that retries continues only at its next
            attempt.
          </p>
          <Facts facts={report.pauses.map(toPauseRow)} />
        </>
      )}
      {report.stoppedJobs.length > 0 && (
        <>
          <p class="soft">Your commands kept these jobs stopped. Other clients did not wait for them.</p>
          <Facts
            facts={report.stoppedJobs.map((stop): Row => [
              `the jobs of ${stop.name}`,
              formatPauseLength(stop),
            ])}
          />
        </>
      )}
      {report.runs
        .flatMap(({ restarted }) => restarted)
        .map((because) => (
          <p class="warn">Started over: {because}</p>
        ))}
    </>
  );
}

function toPauseRow(pause: Pause): Row {
  return [
    pause.host ? `${pause.name} on ${pause.host}, while it was repointed` : pause.name,
    formatPauseLength(pause),
  ];
}

/** The large numbers at the top of the page. A figure that no step has reported is left out. */
function listFigures(report: Report): Row[] {
  const { pauses, stoppedJobs, whole, verifications } = report;
  const findCompared = (key: string) =>
    verifications.findLast(({ compared }) => key in compared)?.compared[key] ?? "";
  const figures: Row[] = [
    ...listLongestPauses(pauses).map((pause): Row => [
      `writes paused in ${pause.name}`,
      formatPauseLength(pause),
    ]),
    ...listLongestPauses(stoppedJobs).map((stop): Row => [
      `jobs of ${stop.name} stopped`,
      formatPauseLength(stop),
    ]),
    ["znodes verified in the first copy", findCompared("znodes")],
    ["later transactions verified", findCompared("transactions")],
    ["from the first step to the last", formatDuration(whole.seconds)],
    ["steps done", formatStepCount(report)],
  ];
  return figures.filter(([, value]) => value !== "");
}

const OUTCOME_BADGES: Readonly<Record<Report["outcome"], { cssClass: string; text: string }>> = {
  done: { cssClass: "good", text: "done" },
  undone: { cssClass: "warn", text: "undone: nothing was moved" },
  "not finished": { cssClass: "bad", text: "not finished" },
};

function Outcome({ report }: { report: Report }) {
  const { cssClass, text } = OUTCOME_BADGES[report.outcome];
  return <span class={`badge ${cssClass}`}>{text}</span>;
}

/** Formats as `31 of 34`. A step of the plan counts as done once it is done on all its hosts. */
function formatStepCount({ runs }: Report): string {
  const numbered = runs.flatMap(({ steps }) => steps).filter(({ number }) => number !== undefined);
  const countNumbers = (steps: readonly ReportedStep[]) => new Set(steps.map(({ number }) => number)).size;
  const total = countNumbers(numbered);
  const notDone = countNumbers(numbered.filter(({ state }) => state !== "done"));
  return `${total - notDone} of ${total}`;
}

function formatOperators(report: Report): string {
  return [...new Set(report.runs.map(({ owner }) => owner))].join("\n");
}
