# shellcheck shell=sh
# Checks everything that a script of a ZooKeeper release, such as zkServer.sh, would load if root ran it in the current directory
# and environment: zkEnv.sh and the configuration directory, and then the Java, the class path and the agents that those choose.
. ../../host/trusted-java.sh
. ./zkserver-env.sh

# print_release_risks BIN_DIR
# Prints `risk=KIND PATH` for each path that a user other than root can change. Prints nothing if BIN_DIR is not part of a release.
print_release_risks() (
  bin_dir=$1
  find_zkenv "$bin_dir" || exit 0
  print_zkenv_risks root "$bin_dir" "${ZOOCFGDIR-}"
  split_lines "$(print_zkserver_env "$bin_dir")" print_field_risks
)

# print_field_risks FIELD…
# Takes the lines of `print_zkserver_env`.
print_field_risks() {
  for field; do
    case $field in
      java=*) print_java_risks root "${field#*=}" ;;
      classPath=*) print_class_path_risks root "${field#*=}" ;;
      agent=*) print_path_risks root "${field#*=}" ;;
    esac
  done
}
