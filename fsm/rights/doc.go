// Package rights defines what the holder of a token may do, and in which queues. It has the roles,
// the queue patterns that limit them, and the text form in which users write both.
package rights
