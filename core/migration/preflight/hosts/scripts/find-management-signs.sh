#!/bin/sh
# Looks for signs that configuration management owns the file $path, which may be empty. Prints:
#   comment=LINE    for the lines at the top of the file that are not settings
#   agent=NAME      for each agent of configuration management in processes, cron jobs and timers
#   watchdog=NAME   only with $is_server, for what would start ZooKeeper without being its supervisor: `cron` or `Monit`
. ../../../../host/builtins.sh
: "${path?}" "${is_server?}"

# An XML element, or `key=`.
setting_pattern='^[[:space:]]*(<[A-Za-z/]|[A-Za-z0-9_.]+[[:space:]]*=)'
# The brackets keep this pattern from matching the shell that runs this script.
agent_pattern='(puppe[t] agent|puppe[t][a-z-]*\.timer|(che[f]|cin[c])-client|ansibl[e]-pull|sal[t]-(minion|call)|c[f]-(execd|agent)|clouder[a]-scm-agent|cm[f]-agent|ambar[i][-_]agent)'
# A line that starts or restarts ZooKeeper through its script, systemctl or an init script, outside a comment.
start_pattern='^[^#]*(zkServer(\.sh)? +(re)?start|(re)?start +zookeeper|zookeeper[a-z-]* +(re)?start)'

# Prints the agents in the command lines of all other processes, in the system's and root's cron jobs, and in the enabled timers.
list_agents() {
  cmdlines=''
  for cmdline in /proc/[0-9]*/cmdline; do
    if [ "$cmdline" != "/proc/$$/cmdline" ]; then cmdlines="$cmdlines $cmdline"; fi
  done
  {
    # shellcheck disable=SC2086 # one word for each process
    cat $cmdlines
    grep -hv '^[[:space:]]*#' /etc/crontab /etc/cron.d/* /var/spool/cron/root /var/spool/cron/crontabs/root
    printf '%s\n' /etc/systemd/system/timers.target.wants/*
  } 2>/dev/null | tr '\0' ' ' | grep -aoE "$agent_pattern"
}

is_script() {
  case $1 in
    *.sh) [ -f "$1" ] ;;
    *) [ -f "$1" ] && [ -x "$1" ] ;;
  esac
}

# has_cron_watchdog PATH…
# Searches cron's own files and directories, and the scripts among the paths that the jobs name.
has_cron_watchdog() {
  for script; do
    shift
    case $script in
      # The usage text of ZooKeeper's own scripts would match, for example in a job that only asks for the status.
      */zkServer.sh | /etc/init.d/* | [!/]*) ;;
      *) if is_script "$script"; then set -- "$@" "$script"; fi ;;
    esac
  done
  grep -rIqsE "$start_pattern" /etc/crontab /etc/cron.d /var/spool/cron "$@"
}

# print_values KEY VALUE…
# Prints each value once.
print_values() {
  key=$1 printed=$newline
  shift
  for value; do
    case $printed in *"$newline$value$newline"*) continue ;; esac
    printed=$printed$value$newline
    printf '%s=%s\n' "$key" "$value"
  done
}

if [ -f "$path" ]; then LC_ALL=C sed -nE "\\,$setting_pattern,! s/^/comment=/p; 25q" "$path"; fi
split_lines "$(list_agents)" print_values agent

if [ -z "$is_server" ]; then exit 0; fi
# A comment is matched as a whole, so that the paths in it are not matched.
named_paths=$(grep -rhsoE '^[[:space:]]*#.*|/[[:alnum:]_./+-]+' /etc/crontab /etc/cron.d /var/spool/cron)
if split_lines "$named_paths" has_cron_watchdog; then echo watchdog=cron; fi
if grep -RqsE "$start_pattern" /etc/monit /etc/monit.d /etc/monitrc && pgrep -x monit > /dev/null; then
  echo watchdog=Monit
fi
