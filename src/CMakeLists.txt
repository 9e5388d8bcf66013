# Levels as in docs/architecture.md; each folder declares what it uses, and nothing else links.
foreach(folder common profile wire env x509 net raft wal backend mvcc lease auth membership transport snapshot watch
               request storage migration replication apply repair backup server rpc http client cli proxy release main)
  add_subdirectory(${folder})
endforeach()
