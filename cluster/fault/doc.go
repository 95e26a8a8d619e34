// Package fault defines the errors of a master: fatal errors, grouped by what the operator must do,
// and the reasons for rejecting a change to the cluster.
package fault
