// Package e2e tests Taskraft from outside: the real binary as separate masters
// and workers, killed, stopped and frozen under load, the scripts and the README.
//
// A master's own reports are not relied on where there is other evidence: acknowledged submits
// are the submitter's own list, completions are those in the workers' journals, expected results
// are computed here.
//
// The tests need many programs and much time, so go test runs them only with -run. make e2e installs the programs.
//
// A test that mostly waits calls t.Parallel. A test stays serial if it measures a gap, keeps the
// CPUs busy (bulk submits, a browser, a compiler), or sets an environment variable.
//
//	failover_test.go   every fault under continuous load, nothing lost or doubled
//	lateness_test.go   a worker that overruns its time, and the answer that it gets
//	refusals_test.go   each answer that a completion can get
//	follower_test.go   clients and workers with the address of one follower only
//	follow_test.go     what a task writes, shown while leaders die
//	crowd_test.go      a hundred workers come and go; a restarted one is new
//	production_test.go docs/operate/production.md on three machines of their own
//	chart_test.go      what the Helm chart makes; its pods on such machines
//	workload_test.go   clients and workers whose JWTs rotate and expire, also with a real Kubernetes
//	share_test.go      tenants take turns while leaders die
//	http_test.go       the JSON API on any master, a Python worker through the leader's death
//	dashboard_test.go  the dashboard in a real browser, also while the leader dies
//	install_test.go    go install, and programs of other modules, from a module proxy
//	package_test.go    packages and images; make package-test runs what needs a release
//	sdkpackages_test.go the wheels and npm packages of a release, on a machine without Go
//	readme_test.go     the commands that the README shows
package e2e
