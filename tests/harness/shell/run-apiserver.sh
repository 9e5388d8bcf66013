#!/usr/bin/env bash
# Usage: run-apiserver.sh KUBE_DIR WORK_DIR ETCD_URLS PORT [FLAG...]
#
# Starts KUBE_DIR/kube-apiserver in the background on 127.0.0.1:PORT, waits until it is ready, and prints its process ID.
# The caller must stop the server. The flags override the script's own.
#
# WORK_DIR holds the server's log, its certificate (certs/apiserver.crt) and an administrator's token (tokens.csv). A restart
# reuses them. For TLS to the store, set ETCD_CA, ETCD_CERT and ETCD_KEY to PEM files.
set -eu
[ $# -ge 4 ] || { echo "usage: $0 KUBE_DIR WORK_DIR ETCD_URLS PORT [FLAG...]" >&2; exit 2; }
binary=$1/kube-apiserver work=$2 etcd_urls=$3 port=$4
shift 4

umask 077
mkdir -p "$work"
[ -s "$work/accounts.key" ] || openssl genpkey -quiet -algorithm RSA -out "$work/accounts.key"
[ -s "$work/tokens.csv" ] || echo "$(openssl rand -hex 16),admin,admin,system:masters" >"$work/tokens.csv"
IFS=, read -r token _ <"$work/tokens.csv"

flags=(
  --etcd-servers "$etcd_urls" --etcd-cafile "${ETCD_CA:-}" --etcd-certfile "${ETCD_CERT:-}" --etcd-keyfile "${ETCD_KEY:-}"
  # Kubernetes rejects a loopback address in the endpoints of its own service, so the reconciler is off.
  --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port "$port" --endpoint-reconciler-type none
  --cert-dir "$work/certs" --token-auth-file "$work/tokens.csv" --service-cluster-ip-range 10.96.0.0/16
  # No controller manager runs, so nothing creates the service accounts that the admission plugin would require.
  --service-account-issuer https://mainstay.test --disable-admission-plugins ServiceAccount
  --service-account-key-file "$work/accounts.key" --service-account-signing-key-file "$work/accounts.key"
  # The API server must pass the whole load on to the store.
  --enable-priority-and-fairness=false --max-requests-inflight 0 --max-mutating-requests-inflight 0
)
"$binary" "${flags[@]}" "$@" </dev/null >>"$work/apiserver.log" 2>&1 &
pid=$!

while [ "$SECONDS" -lt 300 ] && [ -e "/proc/$pid" ]; do
  if curl --silent --fail --max-time 5 --output /dev/null --cacert "$work/certs/apiserver.crt" \
    --header "Authorization: Bearer $token" "https://127.0.0.1:$port/readyz"; then
    echo "$pid"
    exit 0
  fi
  sleep 0.2
done
[ ! -e "/proc/$pid" ] || kill -KILL "$pid"
echo "kube-apiserver did not become ready. Its log ends with:" >&2
tail -n 20 "$work/apiserver.log" >&2
exit 1
