// Package handlerinfo connects the public packages client, task and worker without adding to their APIs. It tells a client
// which task's handler is calling it, and a worker which queues and limits its typed handlers expect and when they wait for other tasks.
// It also keeps the values of encrypted tasks out of errors.
package handlerinfo
