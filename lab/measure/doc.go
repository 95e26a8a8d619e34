// Package measure has the parts that every benchmark needs, whichever system it measures: a limit
// on the backlog, a cheap histogram of durations, the flags that reproduce a run, and a description
// of the machine.
package measure
