// Package api is a master's JSON API. It serves taskraft.v1 over the HTTP routes in routes.yaml of
// package web, through the generated package gateway.
//
// A request passes through these files and packages:
//
//	request.go           reads the body, within limits on size and time
//	headers.go           parses the headers, with prefer.go, accept.go and follow_cursor.go
//	query.go             parses the query parameters
//	methods.go           finds the HTTP methods that a path supports
//	handler.go           tries the request on this master
//	forward.go           forwards it to the leader, if this master cannot serve it
//	leader_change.go     cancels a forwarded request when its leader is replaced
//	retry.go             gives it a call id, and decides whether to retry it at the next leader
//	gateway              converts it to a message and calls the gRPC method
//	local_try.go         collects the warnings and errors of one local try
//	gateway_conn.go      copies headers such as Idempotency-Key into the message
//	response_stream.go   waits for a stream's first message, which may be an error
//	response_headers.go  sets the status and headers: 201 and Location, the log position
//	sse.go               adds ids and keep-alive comments to server-sent events
//	websocket.go         serves bidirectional streams as WebSockets, with websocket_peer.go
//	problem              writes errors, with the reason codes of the gRPC API
//
// A follower that has forwarded a request cancels it 100 ms after it learns of the next leader, and
// retries it there. So does a leader that is deposed during a request. To make that safe, a master
// numbers the calls of clients that do not. A leadership transfer gets 5 s instead, because it is
// answered only after the change.
//
// openapi.go and openapi_responses.go build the OpenAPI 2.0 document that describes the API, and
// openapi3.go converts it to OpenAPI 3.0.
package api
