#!/bin/sh
# Prints `key=value` lines about the releases of one ensemble on this host. A release belongs to the ensemble if its
# zoo.cfg names the ensemble's dataDir.
: "${install_dir?}" "${version?}" "${data_dir?}" "${unit_path?}" "${state_dir?}"

[ ! -d /run/systemd/system ] || echo systemd=yes
[ ! -d "$state_dir" ] || echo managed=yes
! grep -qsF "$install_dir/apache-zookeeper-" "$unit_path" || echo unit=yes

cd "$install_dir" 2>/dev/null || exit 0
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
