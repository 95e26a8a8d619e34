// Command cost counts the allocations, written bytes and instructions of three masters per task,
// both for a released binary and for the current one (make cost). It fails if a count has grown by
// 5 %. Unlike times, the counts are reproducible on a busy machine. It needs Linux, and
// docs/bench/README.md describes the method.
package main
