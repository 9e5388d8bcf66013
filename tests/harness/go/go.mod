module mainstay/harness

go 1.26.0
