#!/bin/sh
# Prints `key=value` lines about the releases of one ensemble on this host. A release belongs to the ensemble if its
# version is $version, or if its zoo.cfg names the ensemble's dataDir.
#
#   configured=VERSION, inactive=VERSION   a release with a zoo.cfg, or with a zoo.cfg.inactive; the newest first
#   member=server.N=…                      the members in the newest zoo.cfg
#   systemd=yes, managed=yes, unit=yes     systemd runs; $state_dir exists; the unit starts one of the releases
: "${install_dir?}" "${version?}" "${data_dir?}" "${unit_path?}" "${state_dir?}"

if [ -d /run/systemd/system ]; then echo systemd=yes; fi
if [ -d "$state_dir" ]; then echo managed=yes; fi
if [ -e "$unit_path" ] && grep -qsF "$install_dir/apache-zookeeper-" "$unit_path"; then echo unit=yes; fi

cd "$install_dir" 2>/dev/null || exit 0
set -- apache-zookeeper-*-bin
if [ ! -e "$1" ] && [ ! -L "$1" ]; then exit 0; fi
newest=
# shellcheck disable=SC2010 # the order by time is needed, and grep drops any name that the shell would split
for config in $(ls -dt apache-zookeeper-*-bin/conf/zoo.cfg apache-zookeeper-*-bin/conf/zoo.cfg.inactive 2>/dev/null |
  grep -axE 'apache-zookeeper-[[:alnum:]._+-]+/conf/[a-z.]+'); do
  release=${config#apache-zookeeper-}
  release=${release%%-bin/*}
  [ "$release" = "$version" ] || grep -qxF "dataDir=$data_dir" "$config" || continue
  case $config in
    *.inactive) echo "inactive=$release" ;;
    *)
      echo "configured=$release"
      newest=${newest:-$config}
      ;;
  esac
done
[ -z "$newest" ] || sed -n 's/^server\.[0-9]/member=&/p' "$newest"
