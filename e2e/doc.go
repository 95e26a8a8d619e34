// Package e2e tests Taskraft from the outside. It runs the real binary as separate master and
// worker processes, and kills, stops and freezes them under load. It also tests the scripts and the
// README.
//
// Where independent evidence exists, the tests do not trust a master's reports. The submitter keeps
// its own list of acknowledged tasks, completions are read from the workers' journals, and the
// tests compute the expected results themselves.
//
// The tests are slow and need many external programs, so go test runs them only with -run. make e2e
// installs the programs.
//
// A test that mostly waits calls t.Parallel. A test stays serial if it measures a gap in service,
// keeps the CPUs busy (bulk submits, a browser, a compiler), or sets an environment variable.
//
//	failover_test.go     every fault under continuous load, with no task lost or duplicated
//	lateness_test.go     the response that a worker gets when it reports too late
//	outcomes_test.go     each outcome that a completion can have
//	follower_test.go     clients and workers that know the address of only one follower
//	follow_test.go       following a task's output while leaders are killed
//	many_workers_test.go a hundred workers join and leave, and a worker restarts under its id
//	production_test.go   docs/operate/production.md on three isolated machines
//	chart_test.go        the manifests that the Helm chart renders
//	chart_pods_test.go   the chart's pods on isolated machines
//	workload_test.go     clients and workers whose JWTs rotate and expire, also
//	                     with a real Kubernetes (workload_kubernetes_test.go)
//	share_test.go        fair dispatch between tenants while leaders are killed
//	http_test.go         the JSON API on any master, and a Python worker during a failover
//	dashboard_test.go    the dashboard in a real browser, including during a failover
//	install_test.go      go install, and programs of other modules, through a module proxy
//	package_test.go      packages and images (make package-test runs those that need a release)
//	sdkpackages_test.go  the wheels and npm packages of a release, on a machine without Go
//	readme_test.go       the commands in the README
package e2e
