#!/bin/sh
# Prints `real=PATH` for both data directories, and `command=FILE<tab>LINE` or `tmpfiles=FILE<tab>LINE` for the lines of
# each job and of the scripts that it names by an absolute path. A file in /etc hides a unit or a tmpfiles.d file of the
# same name, as it does for systemd.
: "${data_dir?}" "${data_log_dir?}"

readlink -m "$data_dir" "$data_log_dir" | sed 's/^/real=/'
cd / || exit 1

print_lines() { grep -Iv '^[[:space:]]*#' "$3" | job="$1=/$2" awk 'NR <= 2000 && NF { print ENVIRON["job"] "\t" $0 }'; }
print_job() {
  [ -f "$2" ] || return 0
  print_lines command "$1" "$2"
  grep -Iv '^[[:space:]]*#' "$2" | grep -oE '/[[:alnum:]_./+-]+' | sort -u | while read -r script; do
    case $script in /proc/* | /sys/* | /dev/*) continue ;; esac
    [ -f ".$script" ] || continue
    case $script in *.sh) ;; *) [ -x ".$script" ] || continue ;; esac
    print_lines command "$1" ".$script"
  done
}
find_unit() {
  for units in etc/systemd/system run/systemd/transient run/systemd/system usr/local/lib/systemd/system usr/lib/systemd/system lib/systemd/system; do
    [ ! -e "$units/$1" ] || { echo "$units/$1"; return; }
  done
}

for file in etc/crontab etc/anacrontab etc/cron.*/* var/spool/cron/* var/spool/cron/*/*; do print_job "$file" "$file"; done
for timer in etc/systemd/system/*.timer run/systemd/*/*.timer usr/local/lib/systemd/system/*.timer usr/lib/systemd/system/*.timer lib/systemd/system/*.timer; do
  [ "$timer" = "$(find_unit "${timer##*/}")" ] || continue
  service=$(sed -n 's/^Unit=//p' "$timer" | tail -n 1)
  [ -n "$service" ] || service=$(basename "$timer" .timer).service
  for file in "$(find_unit "$service")" "$(find_unit "${service%%@*}@.service")" "etc/systemd/system/$service.d/"*.conf; do
    print_job "$timer" "$file"
  done
done
for file in etc/tmpfiles.d/*.conf run/tmpfiles.d/*.conf usr/lib/tmpfiles.d/*.conf; do
  case $file in etc/*) ;; *) [ ! -e "etc/tmpfiles.d/${file##*/}" ] || continue ;; esac
  [ ! -f "$file" ] || print_lines tmpfiles "$file" "$file"
done
