/** The marks of a switchover, as they are posted to Grafana: no metric has these moments. */
export const MOMENTS = ["fence", "repoint", "release"] as const;
export type Moment = (typeof MOMENTS)[number];

/** A tag that only our annotations have. */
export const OURS = "pulumi-zookeeper";

/** Body of `POST /api/annotations`. */
export interface AnnotationBody {
  /** Milliseconds since 1970. */
  readonly time: number;
  readonly tags: readonly string[];
  readonly text: string;
}

/** @param says one line for the reader, without secrets */
export function annotationOf(moment: Moment, at: Date, description: string): AnnotationBody {
  return { time: at.getTime(), tags: [OURS, moment], text: description };
}
