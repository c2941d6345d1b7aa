#!/bin/sh
# Prints `comment=LINE` for the lines at the top of a file that are not settings, and `agent=NAME` for each agent of
# configuration management in processes, cron jobs and timers. The path may be empty. The brackets in the pattern keep
# it from matching the shell that runs this script.
: "${path?}"

[ ! -f "$path" ] || head -n 25 "$path" | grep -avE '^[[:space:]]*(<[A-Za-z/]|[A-Za-z0-9_.]+[[:space:]]*=)' | sed 's/^/comment=/'
{
  for line in /proc/[0-9]*/cmdline; do [ "$line" = "/proc/$$/cmdline" ] || echo "$line"; done | xargs cat | tr '\0' ' '
  cat /etc/crontab /etc/cron.d/* /var/spool/cron/root /var/spool/cron/crontabs/root | grep -v '^[[:space:]]*#'
  ls /etc/systemd/system/timers.target.wants
} 2>/dev/null |
  grep -aoE '(puppe[t] agent|puppe[t][a-z-]*\.timer|(che[f]|cin[c])-client|ansibl[e]-pull|sal[t]-(minion|call)|c[f]-(execd|agent)|clouder[a]-scm-agent|cm[f]-agent|ambar[i][-_]agent)' |
  sort -u | sed 's/^/agent=/'
true
