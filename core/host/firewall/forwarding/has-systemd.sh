#!/bin/sh
# Prints `systemd=yes` if systemd runs, and can therefore start the keeper at boot.
[ ! -d /run/systemd/system ] || echo systemd=yes
