#!/bin/sh
# Tests a server's login settings before they are installed. Starts an empty standalone server from the release in $home,
# as $user, and logs in at $endpoint with ZooKeeper's own client. $service and $java_home select the Java (server-java.sh).
#
# The arguments are JVM flags. Standard input has the server's settings, the client's settings and the client's JAAS
# file, each as one line of Base64. The output is:
#
#   acl=SCHEME   first for the root's ACL, and then for each identity that the client was given
#   error=LINE   up to three errors from the logs
. ../../../server/log-to-console.sh
. ./server-java.sh
: "${home?}" "${user?}" "${service?}" "${java_home?}" "${endpoint?}"

# Fills the working directory, which is $scratch, and gives it to the user.
prepare_scratch() {
  for file in server.cfg client.cfg client.jaas; do
    read -r line
    echo "$line" | base64 -d >$file
  done
  echo "dataDir=$scratch/data" >>server.cfg
  # This writes the configuration files that make a JVM log to standard output. exec_jvm puts them on the class path.
  log_to_console "$scratch"
  # Once the user owns the directory, it could replace a log with a link to a file that only root may read. So the logs are
  # opened now, and are used only through their descriptors.
  exec 3>server.log 4>client.log
  server_log=/proc/self/fd/3 client_log=/proc/self/fd/4
  chown -R "$user:" . || exit 1
}

# exec_jvm PID_FILE JAVA_ARGUMENT…
# Runs $java with the release's jars as the user, for two minutes at most. Killing the process in PID_FILE ends the JVM.
# Like `exec`, this replaces the calling shell, so it is called in a subshell.
exec_jvm() {
  pid_file=$1
  shift
  class_path=$scratch$(printf :%s "$home"/lib/*.jar)
  exec runuser -u "$user" -- sh -c 'echo $$ >"$1"; shift; exec timeout -k 5 120 "$@"' sh "$pid_file" \
    "$java" -Xmx128m -XX:TieredStopAtLevel=1 -cp "$class_path" "$@"
}

# await_server JOB_PID
# Waits for the line that a server logs once it serves. Fails if the server's background job ends first.
await_server() {
  until grep -qs "Using checkIntervalMs" "$server_log"; do
    if has_ended "$1"; then return 1; fi
    sleep 0.1
  done
  return 0
}

# has_ended PID
# The third field of /proc/PID/stat is the process's state, which is Z for a zombie.
has_ended() {
  state=$(cut -d ' ' -f 3 "/proc/$1/stat" 2>/dev/null)
  [ -z "$state" ] || [ "$state" = Z ]
}

# log_in JVM_FLAG…
# Creates a znode with the ACL `auth`, which the server replaces with all identities of the client, and reads the ACLs.
log_in() {
  printf '%s\n' 'getAcl /' 'create /login x auth::cdrwa' 'getAcl /login' quit |
    (exec_jvm client.pid "$@" -Djava.security.auth.login.config=client.jaas org.apache.zookeeper.ZooKeeperMain \
      -server "$endpoint" -client-configuration client.cfg) >&4 2>&1
}

# getAcl prints an identity as `'sasl,'alice`, which becomes `acl=sasl`.
print_acl_schemes() { sed -n "s/^'\([a-z0-9]*\),'.*/acl=\1/p" "$client_log"; }

# print_errors LOG…
# Prints the first three different exceptions or errors, each cut to 300 characters.
print_errors() {
  grep -aE '^(Caused by: |[a-z.]+\.[A-Za-z]+(Exception|Error))| ERROR ' "$@" -h |
    cut -c 1-300 | drop_repeated_lines | head -n 3 | sed 's/^/error=/'
}

drop_repeated_lines() { awk '!seen[$0]++'; }

# The background job is only the `runuser` around the server, so the process in server.pid is killed instead. The user can
# write any pid into that file, which is why root does not send the signal itself.
end_server() {
  if [ -s server.pid ]; then runuser -u "$user" -- sh -c 'kill "$(cat server.pid)"' 2>/dev/null; fi
  wait
}

# This sets $java.
select_java "$service" "$java_home"
scratch=$(mktemp -d) || exit 1
cd "$scratch" || exit 1
trap 'end_server; rm -rf "$scratch"' EXIT
trap 'exit 1' HUP PIPE TERM
prepare_scratch

(exec_jvm server.pid "$@" org.apache.zookeeper.server.ZooKeeperServerMain server.cfg) >&3 2>&1 </dev/null &
if ! await_server $!; then
  print_errors "$server_log"
  exit 0
fi
log_in "$@"
print_acl_schemes
print_errors "$client_log" "$server_log"
