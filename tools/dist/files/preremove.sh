#!/bin/sh
# Stops the member before a removal, for which dpkg passes remove and rpm passes 0. An upgrade has other arguments.
set -e

case $1 in
remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl stop coordd.service coordd-backup-verify.timer coordd-backup-verify.service || true
	fi
	if command -v systemctl >/dev/null; then
		systemctl --no-reload disable coordd.service coordd-backup-verify.timer || true
	fi
	;;
esac
