// Command cost counts what three masters allocate, write and execute for each task, with a released binary and with
// the current one (make cost). It fails if a count has grown by 5 %. Unlike times, the counts repeat on a busy
// machine. It needs Linux, and docs/bench/README.md has the method.
package main
