#!/usr/bin/env bash
# Creates the certificates with which the members of a cluster authenticate each other: deploy/certificates.sh FOLDER NAME=HOST...
# It writes NAME.pem and NAME.key for each host, which is a name, *.DOMAIN or an IPv4 address. The first run also creates ca.pem and ca.key.
# Only you can enter FOLDER. The members' keys in it are readable for others, because a container has another user id.
set -euo pipefail
[ $# -ge 2 ] || { echo "usage: $0 FOLDER NAME=HOST..." >&2; exit 2; }
install -d -m 700 "$1"
cd "$1"
shift
create() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc "$@"; }
[ -e ca.key ] || create -days 3650 -subj "/CN=MiracleDB cluster" -keyout ca.key -out ca.pem
for member in "$@"; do
  name=${member%%=*} host=${member#*=} kind=DNS
  [[ ! $host =~ ^[0-9.]+$ ]] || kind=IP
  create -days 825 -subj "/CN=$name" -CA ca.pem -CAkey ca.key -keyout "$name.key" -out "$name.pem" \
    -addext "subjectAltName=$kind:$host" -addext extendedKeyUsage=serverAuth,clientAuth -addext basicConstraints=CA:FALSE
  chmod 644 ca.pem "$name.pem" "$name.key"
done
