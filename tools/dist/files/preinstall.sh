#!/bin/sh
# Runs before an installation or an upgrade, under dpkg and rpm. If it fails, they change nothing.
#
# Both replace a coordd.env that nobody has edited. Up to 0.9.0, that file had the listen URLs, so a member whose other
# settings are in a drop-in would lose its clients at the next restart.
set -e

settings=/etc/coordd/coordd.env
[ -f "$settings" ] && [ -d /run/systemd/system ] || exit 0

# These are the files of 0.7.0 to 0.9.0, and of the releases before.
case $(sha256sum <"$settings") in
d23c1f5c423728d88e685c16047126fc5c767fbe7b7b1d9512d16983c04ef6fb* | \
	f44d29db766b04e4a603f6223fa72ded466fba5c208babab634450697f134a58*)
	if systemctl --quiet is-enabled coordd.service || systemctl --quiet is-active coordd.service; then
		echo "coordd: this upgrade would replace $settings, and the member would lose the listen URLs in it." >&2
		echo "coordd: to keep the file, run this command, and upgrade again: echo '# keep' >>$settings" >&2
		exit 1
	fi
	;;
esac
