# shellcheck shell=sh
# Checks everything that a script of a ZooKeeper release, such as zkServer.sh, would load if root ran it in the current directory
# and environment: zkEnv.sh and the configuration directory, and then the Java, the class path and the agents that those choose.
. ../../host/trusted-java.sh
. ./zkserver-env.sh

# print_release_risks BIN_DIR
# Prints `risk=KIND PATH` for each path that a user other than root can change. Prints nothing if BIN_DIR is not part of a release.
print_release_risks() (
  bin_dir=$1
  find_zkenv "$bin_dir" > /dev/null || exit 0
  print_zkenv_risks root "$bin_dir" "${ZOOCFGDIR-}"
  fields=$(print_zkserver_env "$bin_dir")
  print_java_risks root "$(select_field java "$fields")"
  print_class_path_risks root "$(select_field classPath "$fields")"
  select_field agent "$fields" | while IFS= read -r agent; do print_path_risks root "$agent"; done
)

# select_field KEY LINES
# Prints the value of each line `KEY=VALUE`.
select_field() { printf '%s\n' "$2" | sed -n "s/^$1=//p"; }
