// Command soak runs three masters with small limits under a light, steady load (make soak). It
// checks that their memory, files and file descriptors stop growing, as do the files of their
// backup store. It also checks that a task that was deleted early has been erased from their files.
//
// The load reaches the size limits within 20 minutes, and erasure can take an hour, so a shorter
// run can fail even without a bug. The command needs Linux.
package main
