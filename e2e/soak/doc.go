// Command soak runs three masters with small limits under a light, steady load (make soak). It fails unless their
// memory, files and descriptors, and the files of their backup store, stay level, and unless a task that was deleted
// early has left their files. The load reaches the size limits within 20 minutes, and erasure can take an hour, so a
// shorter run can fail without a fault. It needs Linux.
package main
