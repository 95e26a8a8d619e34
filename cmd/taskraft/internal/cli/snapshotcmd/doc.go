// Package snapshotcmd implements the snapshot commands, which save, verify and restore backups.
package snapshotcmd
