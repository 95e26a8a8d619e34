// Package workercmd implements the worker commands, and the commands that a running task calls:
// step, publish and inputs.
package workercmd
