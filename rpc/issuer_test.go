package rpc_test
