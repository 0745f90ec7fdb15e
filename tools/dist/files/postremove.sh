#!/bin/sh
# Runs after a removal or a purge. The data, the backups, the logs and the user who owns them stay.
set -e

case $1 in
remove | purge | 0)
	if [ -d /run/systemd/system ]; then
		systemctl daemon-reload || true
	fi
	if [ -d /var/lib/coordd ]; then
		echo "coordd: the data in /var/lib/coordd are kept"
	fi
	;;
esac
