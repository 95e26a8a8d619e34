// Command rollout repeatedly replaces all workers of a cluster while short and long tasks are
// submitted. As in a real deployment, a new worker starts alongside the old one, which gets SIGTERM
// and is killed after a short grace period. Each new version adds a program that older workers
// lack, and some of the old workers run the released binary.
//
// No deployment may cost a task an attempt. At the end, every task must have succeeded, and none
// may have a crash counted, be missing, or have run twice concurrently. The programs detect
// concurrent runs themselves: each holds a file lock while any of its processes lives.
//
// Before that, all masters are restarted repeatedly, and each receives leadership as soon as it is
// back. No call may fail and no task may be lost. The same holds for the very first phase, in which
// a cluster of the released version is upgraded master by master, rolled back, and upgraded again.
// The masters' state hashes must be equal after each restart.
//
//	main.go      options, the phases of a run, the verdict
//	upgrade.go   upgrades masters from the released version to the version under test
//	shop.go      the application that runs during the upgrade
//	masters.go   restarts of masters, and their effect on callers
//	workers.go   deployments of new worker versions
//	load.go      submits tasks and checks their outcomes
package main
