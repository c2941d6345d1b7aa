#!/bin/sh
# Installs Java unless the host has Java 8 or newer, and prints `java=VERSION`. Refuses an older one, because a second Java
# could become the default of other programs.
#
# The shell reads this text from standard input. Everything therefore happens in `main`, which runs only if the text has
# arrived completely, and whose programs cannot consume the rest of it.

fail() { echo "found $1; expected $2. $3" >&2; exit 1; }
has_command() { command -v "$1" >/dev/null; }

install_with_apt() {
  # needrestart would restart the host's services.
  export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 NEEDRESTART_MODE=l
  apt-get -qq update || echo "apt-get update failed. Continuing with the package lists of this host." >&2
  for package in openjdk-17-jre-headless openjdk-11-jre-headless openjdk-8-jre-headless; do
    apt-cache policy "$package" | grep -q 'Candidate: [0-9]' || continue
    apt-get -qq -y --no-install-recommends --no-remove -o DPkg::Lock::Timeout=300 install "$package" ||
      fail "that apt-get cannot install $package" "that it can" "Correct what it says above, and run this again."
    return
  done
  fail "no OpenJDK 17, 11 or 8 in the sources of apt" "one of them" "Correct the sources, or install Java yourself."
}

install_with_rpm() {
  for package in java-17-openjdk-headless java-17-amazon-corretto-headless java-11-openjdk-headless java-1.8.0-openjdk-headless; do
    "$1" -q -y list "$package" >/dev/null || continue
    "$1" -q -y install "$package" ||
      fail "that $1 cannot install $package" "that it can" "Correct what it says above, and run this again."
    return
  done
  fail "no OpenJDK 17, 11 or 8 in the repositories of $1" "one of them" "Correct the repositories, or install Java yourself."
}

main() {
  export LC_ALL=C
  if ! has_command java; then
    [ "$(id -u)" = 0 ] || fail "a login that is not root" "root, or a user with sudo" "Set ssh: { sudo: true }."
    if has_command apt-get; then install_with_apt
    elif has_command dnf; then install_with_rpm dnf
    elif has_command yum; then install_with_rpm yum
    else fail "no apt-get, dnf or yum" "one of them" "Install Java yourself."
    fi
  fi
  version=$(java -version 2>&1 | sed -n 's/.* version "\([^"]*\)".*/\1/p')
  case $version in
    "") fail "a java that does not start" "a Java 8, 11 or 17 runtime" "See what java -version prints on this host." ;;
    1.[0-7].*) fail "Java $version" "Java 8 or newer" "Replace it yourself: other programs may depend on it." ;;
  esac
  echo "java=$version"
}

main </dev/null
