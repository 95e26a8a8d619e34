// Package post provides a worker handler for webhook (HTTP) delivery. It POSTs each task to a URL
// of your web application, and the response becomes the task's result.
//
//	handler, err := post.Handler(post.Config{URL: "http://127.0.0.1:3000/task", SignKeyFile: "sign.key"})
//	err = worker.Run(ctx, worker.Config{Queues: []worker.Queue{{Name: "mail"}}, Default: handler})
//
// # Request
//
// The body is the payload, with its content type. In the following headers, % and all bytes other
// than visible ASCII are percent-encoded:
//
//	Taskraft-Task, -Fence, -Attempt     the task id, fencing token and attempt number
//	Taskraft-Queue, -Kind               the task's queue and kind
//	Taskraft-Schedule, -Fire-Time       the schedule's name and scheduled time (RFC 3339), if any
//	Idempotency-Key                     unique to the task; changes only if a retry changes the payload
//	traceparent, tracestate             the trace context, if the task is traced
//	webhook-id, -timestamp, -signature  the Standard Webhooks signature, if a key is configured
//
// # Response
//
//	2xx                       the task succeeds, and the body is its result
//	408, 425, 429, 5xx        the attempt fails, and is retried after Retry-After or the task's backoff
//	any other, including 3xx  the task is DEAD
//	disconnect or timeout     the attempt fails, because the application may have done the work
//
// Each attempt is one request. If the worker cannot connect, or a proxy responds for an application
// that is down, the task uses no attempt and the worker pauses ([worker.Outage]). While every task
// gets the status 401, 403, 407, 429 or 503, each task is snoozed, and the worker continues with
// the next. A task that crashes the application repeatedly does use its attempts. With
// Config.Hold, the status 429 holds back the other tasks of the queue or concurrency key instead.
//
// The request is cancelled when the handler's context is done. A task cannot influence the URL, and
// redirects are not followed. At most MaxResult bytes of a response are read.
package post

// Source files:
//
//	post.go       the configuration, and the handler
//	request.go    building a request
//	sign.go       signing keys and signatures
//	response.go   converting a response into a result or a failure
//	health.go     whether a failure is caused by the task or by the endpoint
//	crashes.go    finding the task that crashes the application
//	transport.go  connections without automatic retries, and proxies
