// Package queuecmd implements the queue commands and `taskraft top`.
package queuecmd
