// Package spill keeps parts of a master's table in files, outside of its memory. A piece never
// changes. Its file goes with the last piece in it, or with the process; the snapshots that name it
// have it under names of their own (Links).
package spill
