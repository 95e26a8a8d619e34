// Package output stores what the attempts of tasks write, outside the Raft log. It knows nothing of Raft.
//
//	Add ─► batch ─► writer ─► block ─┬─► this master's copy of the file
//	                                 └─► the other masters' copies
//
// A chunk's task, fence and offset say where it belongs. Chunks may therefore be stored twice and in any
// order, and a reader knows exactly which bytes it lacks.
//
// The master that receives chunks packs them into numbered blocks of a file whose name no other master
// uses. A copy of a file has any of its blocks, in any order. Blocks are pushed as they are written, and
// masters compare their files to fetch what they have missed. Durable output is acknowledged once a
// majority has synced it, so a reader that asks a majority finds it, whichever master leads by then.
//
// Output lives as long as its task's record, unless the store needs room. Memory holds a summary of each
// file and a bounded cache of their indexes. No caller waits for a disk beyond its context.
//
//	store.go    the state, and its life cycle
//	add.go      accepting chunks; limits
//	writer.go   writing blocks, and waiting for a majority
//	syncer.go   syncing the output that no caller waits for
//	block.go    the format of a block
//	file.go     reading and appending blocks
//	index.go    what is known about a file without reading it
//	load.go     finding the files at the start
//	reader.go   finding the output of a task, here and on other masters
//	view.go     reading it
//	grep.go     searching it
//	peer.go     the calls between masters
//	fetch.go    catching up with other masters
//	backup.go   copying blocks to and from a backup store
//	keeper.go   background work; making room
//	sweep.go    removing damaged blocks, and the output of tasks that are gone
package output
