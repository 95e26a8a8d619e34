// Command rollout replaces all workers of a cluster, again and again, while short and
// long tasks are submitted, as deployments do: a new worker starts beside the old one,
// which is told to stop and killed when a short grace period is over. Each new version
// brings a program that older workers lack, and some of the old workers are of the
// released version.
//
// No deployment may cost a task an attempt: in the end every task has succeeded, none
// has a crash counted, none is missing, and none ran twice at the same time. The last
// is seen by the programs themselves, which lock a file for as long as anything of them
// lives.
//
// Before that all masters are restarted, again and again, and each gets leadership as
// soon as it is back: no call may fail and no task may be lost. The same holds at the
// very beginning, when a cluster of the released version is upgraded master by master,
// taken back, and upgraded again. The masters' state hashes must be equal after each restart.
//
//	main.go      options, the phases of a run, the verdict
//	upgrade.go   masters of the released version, replaced by the one under test
//	shop.go      the application that works meanwhile
//	masters.go   restarts of masters, and what they cost
//	workers.go   versions of workers, one beside the other
//	load.go      what is submitted, and what became of it
package main
