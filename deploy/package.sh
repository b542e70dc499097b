#!/usr/bin/env bash
# Builds a Debian package and an archive: deploy/package.sh [FOLDER], which is bin if you name none. VERSION names the release; without
# it the commit's date and name do. BINARY takes a program that is built already, and GZIP_LEVEL=1 packs faster.
set -euo pipefail
out=$(mkdir -p "${1:-bin}" && cd "${1:-bin}" && pwd)
cd "$(dirname "$0")/.."
version=${VERSION:-0.$(git log -1 --format=%cd --date=format:%Y%m%d)+$(git log -1 --format=%h)}
arch=$(go env GOARCH)
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT

share=$root/deb/usr/share
mkdir -p "$root/deb/DEBIAN" "$root/deb/usr/bin" "$root/deb/lib/systemd/system" "$share/doc/miracledb"
if [ -n "${BINARY:-}" ]; then cp "$BINARY" "$root/deb/usr/bin/miracledb"; else go build -trimpath -ldflags="-s -w -X github.com/miracledb/miracledb/server/cli.release=$version" -o "$root/deb/usr/bin/miracledb" ./cmd/miracledb; fi
go run ./cmd/manual "$share"
gzip -9n "$share"/man/man1/*.1
cp deploy/miracledb.service "$root/deb/lib/systemd/system/"
cp LICENSE "$share/doc/miracledb/copyright"
deploy/notices.sh > "$share/doc/miracledb/THIRD_PARTY_NOTICES"
cp -r docs changelog README.md ARCHITECTURE.md CONTRIBUTING.md SECURITY.md "$share/doc/miracledb/"
# What the manual links to or tells the reader to load, at the same relative paths.
cp --parents deploy/alerts.yaml deploy/alerts-cluster.yaml deploy/grafana.json server/bench/nexmark/queries.sql \
  log/DESIGN.md log/*/DESIGN.md backup/DESIGN.md "$share/doc/miracledb/"

cat > "$root/deb/DEBIAN/control" <<X
Package: miracledb
Version: $version
Architecture: $arch
Maintainer: MiracleDB <packages@miracledb.invalid>
Installed-Size: $(du -sk "$root/deb/usr" | cut -f1)
Depends: libc6 (>= 2.36), libstdc++6 (>= 12), tzdata, ca-certificates
Section: database
Priority: optional
Description: a streaming database with Kafka and PostgreSQL protocols
 Produce events with any Kafka client, query tables and live views with psql
 or JDBC, follow changes over WebSocket, restore to any offset.
X
# The service starts when the administrator says so: it opens ports.
cat > "$root/deb/DEBIAN/postinst" <<'X'
#!/bin/sh
set -e
[ ! -d /run/systemd/system ] || systemctl daemon-reload
[ "$1" = configure ] || exit 0
if [ -z "${2:-}" ]; then
  echo "MiracleDB is installed. Start it with: systemctl enable --now miracledb"
else
  echo "MiracleDB is upgraded. A running server keeps the old release until: systemctl restart miracledb"
fi
X
cat > "$root/deb/DEBIAN/prerm" <<'X'
#!/bin/sh
set -e
[ "$1" != remove ] || [ ! -d /run/systemd/system ] || systemctl disable --now miracledb || true
X
chmod 755 "$root/deb/DEBIAN/postinst" "$root/deb/DEBIAN/prerm"

name=miracledb_${version}_$arch
if command -v dpkg-deb >/dev/null; then
  dpkg-deb --root-owner-group -Zgzip -z"${GZIP_LEVEL:-9}" --build "$root/deb" "$out/$name.deb" >/dev/null
  echo "$out/$name.deb"
fi
mv "$root/deb/usr" "$root/$name"
mv "$root/deb/lib/systemd/system/miracledb.service" "$root/$name/share/"
tar -C "$root" --owner=0 --group=0 -I "gzip -${GZIP_LEVEL:-9}" -cf "$out/$name.tar.gz" "$name"
echo "$out/$name.tar.gz"
