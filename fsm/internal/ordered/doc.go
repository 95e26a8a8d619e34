// Package ordered has the state machine's sorted maps and sets, which are copy-on-write B-trees.
//
// They are interfaces to save compile time. The compiler instantiates every generic type that is reachable from a
// type's fields or method signatures again in each package that names the type, and a B-tree has about a hundred
// methods. An interface hides them.
//
// In return, a function that is passed to Scan, Ascend or Descend is allocated on the heap, with the variables that
// it changes. Code that runs for every task checks Len first, or uses Min or GetAt.
package ordered
