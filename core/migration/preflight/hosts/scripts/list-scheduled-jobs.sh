#!/bin/sh
# Prints the text of a host's scheduled jobs, in which scheduled-jobs.ts looks for $data_dir and $data_log_dir:
#   real=PATH               for both data directories, with their links resolved
#   job=JOB<tab>FILE        for each file that belongs to a cron job or timer. JOB is the path of the crontab or timer
#   script=FILE<tab>SCRIPT  for each script that such a file names by an absolute path
#   tmpfiles=FILE           for each tmpfiles.d file
#   ./FILE:NUMBER:LINE      for the first 2000 lines of all these files that are neither comments nor blank. A binary file has none
#
# A host has dozens of jobs, so the shell only collects their files in $files, one on each line, and two greps read them all.
. ../../../../host/builtins.sh
: "${data_dir?}" "${data_log_dir?}"

main() {
  split_lines "$(readlink -m "$data_dir" "$data_log_dir")" printf 'real=%s\n'
  # All files are opened by paths relative to the root directory, so that a test can substitute a directory of its own.
  cd / || exit 1
  files=$newline
  add_cron_jobs
  add_timers
  split_lines "$files" add_named_scripts
  add_tmpfiles_rules
  # grep exits with 1 if no line matches, and with 2 if a file has vanished.
  split_lines "$files" grep -IHnvE -m 2000 '^[[:space:]]*(#|$)' /dev/null || [ $? -le 2 ]
}

# add_file FILE
add_file() {
  case $files in *"$newline$1$newline"*) ;; *) files=$files$1$newline ;; esac
}

# add_job_file JOB FILE
add_job_file() {
  [ -f "$2" ] || return 0
  printf 'job=/%s\t./%s\n' "$1" "$2"
  add_file "./$2"
}

add_cron_jobs() {
  for crontab in etc/crontab etc/anacrontab etc/cron.*/* var/spool/cron/* var/spool/cron/*/*; do
    add_job_file "$crontab" "$crontab"
  done
}

# add_named_scripts FILE…
# Adds each script that a file names by an absolute path. For `@daily sh /opt/purge.sh`, that is `./opt/purge.sh`.
add_named_scripts() {
  # A comment is matched as a whole, so that the paths in it are not matched.
  split_lines "$(grep -IHnoE '^[[:space:]]*#.*|/[[:alnum:]_./+-]+' /dev/null "$@")" add_matched_scripts
}

# add_matched_scripts FILE:NUMBER:MATCH…
add_matched_scripts() {
  for match; do
    case $match in *:[0-9]*:*'#'*) continue ;; esac
    named_path=${match##*:}
    if is_ordinary_path "$named_path" && is_script ".$named_path"; then
      printf 'script=%s\t.%s\n' "${match%:*:*}" "$named_path"
      add_file ".$named_path"
    fi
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

# For each timer, adds the service that it starts, and that service's template and drop-ins.
add_timers() {
  for timer in etc/systemd/system/*.timer run/systemd/*/*.timer usr/local/lib/systemd/system/*.timer usr/lib/systemd/system/*.timer lib/systemd/system/*.timer; do
    # Skip a timer that is hidden by a file of the same name in a directory with a higher priority.
    find_unit_file "${timer##*/}"
    [ "$timer" = "$unit_file" ] || continue
    read_timer_service "$timer"
    # For `job@daily.service`, the template is `job@.service`.
    for unit in "$service" "${service%%@*}@.service"; do
      find_unit_file "$unit"
      add_job_file "$timer" "$unit_file"
    done
    for drop_in in "etc/systemd/system/$service.d/"*.conf; do add_job_file "$timer" "$drop_in"; done
  done
}

# find_unit_file NAME
# Sets $unit_file to the file that systemd uses for the unit, or to nothing if there is none.
find_unit_file() {
  for directory in etc/systemd/system run/systemd/transient run/systemd/system usr/local/lib/systemd/system usr/lib/systemd/system lib/systemd/system; do
    unit_file=$directory/$1
    if [ -e "$unit_file" ]; then return; fi
  done
  unit_file=''
}

# read_timer_service TIMER_FILE
# Sets $service to the unit in the timer's last `Unit=` line. Without such a line, `job.timer` starts `job.service`.
read_timer_service() {
  service=''
  while IFS= read -r line || [ -n "$line" ]; do
    case $line in Unit=*) service=${line#Unit=} ;; esac
  done <"$1"
  timer_name=${1##*/}
  service=${service:-${timer_name%.timer}.service}
}

add_tmpfiles_rules() {
  for rules in etc/tmpfiles.d/*.conf run/tmpfiles.d/*.conf usr/lib/tmpfiles.d/*.conf; do
    # A file in /etc hides one of the same name in the other directories.
    if [ "${rules%/*}" != etc/tmpfiles.d ] && [ -e "etc/tmpfiles.d/${rules##*/}" ]; then continue; fi
    [ -f "$rules" ] || continue
    printf 'tmpfiles=./%s\n' "$rules"
    add_file "./$rules"
  done
}

main
