#!/bin/sh
# Pauses, resumes and checks one job of a Flink session cluster. The job is found by its name, because each start gives it a new id.
# `flink` must be on the PATH, and its configuration must name the cluster and `execution.checkpointing.savepoint-dir`.
#
#   flink-job.sh pause NAME                  stops the job with a savepoint, and prints only that savepoint's path
#   flink-job.sh resume NAME JAR [ARGUMENT…] starts it from the savepoint in $PAUSE_OUTPUT
#   flink-job.sh check NAME                  succeeds if it is running
set -eu

action=$1 name=$2
shift 2

# A job's line is `30.11.2020 16:02:29 : ID : NAME (STATE)`.
jobs=$(flink list)
job=$(printf '%s\n' "$jobs" | grep -F -- " : $name (" || true)
id=$(printf '%s\n' "$job" | awk -F ' : ' '{ print $2 }')

case $action in
  pause)
    # After an interruption this runs again, and the first savepoint is kept.
    [ -n "$id" ] || exit 0
    output=$(flink stop "$id")
    printf '%s\n' "$output" | sed -n 's/^Savepoint completed\. Path: //p'
    ;;
  resume)
    [ -z "$id" ] || exit 0
    # Starting without its state could repeat or skip writes, and failing here would keep the other jobs stopped. The check fails instead.
    if [ -z "${PAUSE_OUTPUT:-}" ]; then
      echo "$name is not started, because no savepoint is known" >&2
      exit 0
    fi
    flink run --detached --fromSavepoint "$PAUSE_OUTPUT" "$@"
    ;;
  check)
    case $job in
      *" (RUNNING)") ;;
      *)
        echo "$name is not running: ${job:-Flink has no such job}" >&2
        exit 1
        ;;
    esac
    ;;
  *)
    echo "usage: flink-job.sh pause|resume|check NAME" >&2
    exit 2
    ;;
esac
