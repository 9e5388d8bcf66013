module go.etcd.io/etcd/server/v3

go 1.27.0

require mainstay/tests v0.0.0
