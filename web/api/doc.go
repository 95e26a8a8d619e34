// Package api is the JSON API of a master: taskraft.v1 by the routes of
// web/routes.yaml, through the generated package gateway.
//
// A request goes through these files and packages:
//
//	request.go   reads the body, within limits of size and time
//	headers.go   and its headers, with prefer.go, accept.go and place.go (Last-Event-ID)
//	query.go     reads the parameters of the URL
//	methods.go   knows which methods a path has
//	handler.go   tries it here; a master that does not lead
//	leader.go    sends it on to the one that does, or waits until one does
//	repeat.go    numbers it, and decides whether to repeat it at the next leader
//	gateway      makes a message of it and calls the method
//	trial.go     keeps what one run of a request leaves: warnings, refused values
//	calls.go     adds the values of the request's headers (Idempotency-Key)
//	responses.go waits for the first message of a stream, which may be a refusal
//	answer.go    adds status and headers: 201 and Location, the position in the log
//	eventsource.go  adds ids and comments to server-sent events
//	socket.go    serves the bidirectional streams as WebSockets instead, with socketpeer.go
//	problem      writes refusals, with the reasons of the gRPC API
//
// openapi.go serves the document that describes all of it, with openapiresponses.go. openapi3.go converts it.
package api
