// Package faultproxy is a TCP proxy for tests and benchmarks. It can delay, hold or drop the data of
// either direction, as a network between two machines does.
package faultproxy
