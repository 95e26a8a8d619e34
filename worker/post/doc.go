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
//	Idempotency-Key                     unique to the task, and equal until a retry changes its payload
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
// One attempt is one request. If the worker cannot connect, or a proxy answers for an application that
// is down, the task keeps its attempts and the worker pauses ([worker.Outage]). While 401, 403, 407, 429
// or 503 is the answer to every task, each is snoozed, and the worker continues with the next. A task
// that crashes the application repeatedly does use its attempts.
//
// The request is cancelled when the handler's context is done. A task cannot influence the URL, and
// redirects are not followed. At most MaxResult bytes of a response are read.
//
// # Source files
//
//	post.go    configuration, and one request from start to end
//	request.go what is sent
//	sign.go    the keys, and the signature
//	answer.go  what an answer means
//	health.go  whether a failure is the task's or the endpoint's
//	crashes.go which task crashes the application
//	route.go   connections without replays, and when a proxy is used
package post
