# One library for each directory, from the lowest layer to the highest. docs/internals/source-layout.md
# describes the layers.
foreach(directory
    base/common base/compress base/profile base/wire base/env base/fetch base/x509 base/release
    net
    raft kube objstore
    store/wal store/backend store/mvcc store/lease store/auth store/membership store/snapshot store/watch
    member/transport member/request member/state member/context member/space member/datadir member/takeover member/replication member/apply
    member/repair member/server
    backup
    api/rpc api/http
    client
    cmd/cli cmd/session cmd/utl cmd/undelete cmd/ctl cmd/proxy cmd/config cmd/bootstrap cmd/main)
  add_subdirectory(${directory})
endforeach()
