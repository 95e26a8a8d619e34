// Package faultdisk provides a directory on a simulated faulty disk, for use by real, unmodified
// processes. On request, the disk loses unsynced writes in a power cut, fails, hangs, fills up or
// becomes slow.
//
// It is a FUSE file system that forwards all operations to a backing directory. It keeps an undo
// record of each change until the file is synced or, for a change of a directory entry, until the
// directory is synced. A power cut applies the remaining undo records, newest first. It therefore
// loses more than most real disks would: a new file disappears unless its directory was synced,
// even if the file itself was.
//
// The package needs /dev/fuse and permission to mount, which a process has in its own mount
// namespace.
package faultdisk
