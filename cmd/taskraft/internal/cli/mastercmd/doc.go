// Package mastercmd implements the commands that configure and start masters: master, dev and
// doctor.
package mastercmd
