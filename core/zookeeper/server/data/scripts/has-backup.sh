#!/bin/sh
# Prints `backup=yes` if dataDir or dataLogDir holds the backup of that name.
: "${data_dir?}" "${data_log_dir?}" "${backup?}"
! { [ -d "$data_dir/$backup" ] || [ -d "$data_log_dir/$backup" ]; } || echo backup=yes
