// Command demo implements `make demo`. It runs three masters and three workers as separate
// processes, submits 300 real tasks on the files of this repository, kills the leader with kill -9
// halfway through, and checks every result.
//
// The verdict does not rely on the cluster's own reports. The task ids come from the
// acknowledgements of the demo's submits, the completions come from the workers' journals, and the
// demo computes the expected results itself.
package main
