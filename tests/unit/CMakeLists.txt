# tests/unit mirrors src. The tests of member/ and of the command-line tools share a few binaries, which
# are defined one level up, because each test binary takes about half a minute to compile.
foreach(directory
    base/common base/compress base/env base/fetch
    net
    raft
    store/wal store/backend store/mvcc store/lease store/auth store/membership store/snapshot store/watch
    member member/transport
    kube objstore backup
    api/rpc api/etcd api/observe api/admin api/http
    client
    cmd)
  add_subdirectory(${directory})
endforeach()
