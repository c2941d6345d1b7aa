#!/bin/sh
# Prints the text of a host's scheduled jobs, in which scheduled-jobs.ts looks for $data_dir and $data_log_dir:
#   real=PATH               for both data directories, with their links resolved
#   command=JOB<tab>LINE    for each line of a cron job or timer, and of the scripts that it names by an absolute path
#   tmpfiles=JOB<tab>LINE   for each line of a tmpfiles.d file
# JOB is the path of the crontab, timer or tmpfiles.d file. Comments and blank lines are left out.
#
# A host has dozens of jobs, so the lines are formatted by one awk process at the end, and not by one for each file. The
# `dump_` functions print a heading for each file, and then its numbered lines. `format_dump` turns that into the output:
#   command=/etc/cron.d/zk
#   2:@daily root /opt/purge.sh     becomes     command=/etc/cron.d/zk<tab>@daily root /opt/purge.sh
: "${data_dir?}" "${data_log_dir?}"

main() {
  readlink -m "$data_dir" "$data_log_dir" | sed 's/^/real=/'
  # All files are opened by paths relative to the root directory, so that a test can substitute a directory of its own.
  cd / || exit 1
  {
    dump_cron_jobs
    dump_timers
    dump_tmpfiles_rules
  } | format_dump
}

# Prints at most 2000 lines of each file.
format_dump() {
  awk '
    !/^[0-9]+:/ { heading = $0; count = 0; next }
    { sub(/^[0-9]+:/, ""); count++ }
    count <= 2000 && NF > 0 { print heading "\t" $0 }'
}

# dump_file KEY JOB FILE
# Prints the heading `KEY=/JOB`, and the file's numbered lines without comments. A binary file has no lines.
dump_file() {
  printf '%s=/%s\n' "$1" "$2"
  grep -Ivn '^[[:space:]]*#' "$3"
}

dump_cron_jobs() {
  for crontab in etc/crontab etc/anacrontab etc/cron.*/* var/spool/cron/* var/spool/cron/*/*; do
    dump_with_scripts "$crontab" "$crontab"
  done
}

# dump_with_scripts JOB FILE
# Dumps the file, if it exists, and the scripts that it names, all under the heading of JOB.
dump_with_scripts() {
  [ -f "$2" ] || return 0
  dump_file command "$1" "$2"
  list_named_scripts "$2" | while IFS= read -r script; do
    dump_file command "$1" "$script"
  done
}

# list_named_scripts FILE
# Prints once each script that the file names by an absolute path. For `@daily sh /opt/purge.sh`, that is `./opt/purge.sh`.
list_named_scripts() {
  # A comment is matched as a whole, so that the paths in it are not matched. `is_ordinary_path` then rejects the comment.
  comment='^[[:space:]]*#.*'
  absolute_path='/[[:alnum:]_./+-]+'
  seen=' '
  grep -IoE "$comment|$absolute_path" "$1" | while IFS= read -r match; do
    is_ordinary_path "$match" || continue
    case $seen in *" $match "*) continue ;; esac
    seen="$seen$match "
    if is_script ".$match"; then echo ".$match"; fi
  done
}

# is_ordinary_path TEXT
# Succeeds for an absolute path outside the kernel's file systems, where a read could block.
is_ordinary_path() {
  case $1 in
    /proc/* | /sys/* | /dev/*) return 1 ;;
    /*) return 0 ;;
    *) return 1 ;;
  esac
}

# is_script FILE
is_script() {
  case $1 in
    *.sh) [ -f "$1" ] ;;
    *) [ -f "$1" ] && [ -x "$1" ] ;;
  esac
}

# For each timer, dumps the service that it starts, and that service's template and drop-ins.
dump_timers() {
  for timer in etc/systemd/system/*.timer run/systemd/*/*.timer usr/local/lib/systemd/system/*.timer usr/lib/systemd/system/*.timer lib/systemd/system/*.timer; do
    # Skip a timer that is hidden by a file of the same name in a directory with a higher priority.
    [ "$timer" = "$(find_unit_file "${timer##*/}")" ] || continue
    service=$(find_timer_service "$timer")
    # For `job@daily.service`, the template is `job@.service`.
    template=${service%%@*}@.service
    dump_with_scripts "$timer" "$(find_unit_file "$service")"
    dump_with_scripts "$timer" "$(find_unit_file "$template")"
    for drop_in in "etc/systemd/system/$service.d/"*.conf; do dump_with_scripts "$timer" "$drop_in"; done
  done
}

# find_unit_file NAME
# Prints the file that systemd uses for the unit, or nothing if there is none.
find_unit_file() {
  for directory in etc/systemd/system run/systemd/transient run/systemd/system usr/local/lib/systemd/system usr/lib/systemd/system lib/systemd/system; do
    if [ -e "$directory/$1" ]; then
      printf '%s\n' "$directory/$1"
      return
    fi
  done
}

# find_timer_service TIMER_FILE
# Prints the unit in the timer's last `Unit=` line. Without such a line, `job.timer` starts `job.service`.
find_timer_service() {
  named_unit=
  while IFS= read -r line || [ -n "$line" ]; do
    case $line in Unit=*) named_unit=${line#Unit=} ;; esac
  done <"$1"
  timer_name=${1##*/}
  printf '%s\n' "${named_unit:-${timer_name%.timer}.service}"
}

dump_tmpfiles_rules() {
  for rules in etc/tmpfiles.d/*.conf; do
    if [ -f "$rules" ]; then dump_file tmpfiles "$rules" "$rules"; fi
  done
  for rules in run/tmpfiles.d/*.conf usr/lib/tmpfiles.d/*.conf; do
    # A file in /etc hides one of the same name in these directories.
    if [ -e "etc/tmpfiles.d/${rules##*/}" ]; then continue; fi
    if [ -f "$rules" ]; then dump_file tmpfiles "$rules" "$rules"; fi
  done
}

main
