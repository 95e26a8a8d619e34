package api

import (
	_ "embed"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
)

//go:embed openapi.json
var generated []byte

// object is a JSON object of the document.
type object = map[string]any

const documentPath = "/openapi.json"

// The security scheme. It is optional, because a cluster without a cluster key has no tokens.
const (
	tokenScheme = "token"
	aboutTokens = "A cluster with a cluster key requires an access token (taskraft token create), and accepts it only over HTTPS."
)

// serveDocument answers with the OpenAPI document.
func serveDocument(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", mimeJSON)
	_, _ = w.Write(document()) // the client is gone: the error is of no use
}

// document is the generated one and what a generator cannot add: headers, statuses
// and problems.
var document = sync.OnceValue(func() []byte {
	var doc object
	if err := json.Unmarshal(generated, &doc); err != nil {
		panic(err) // it is built in
	}
	doc["info"] = object{
		"title": "Taskraft", "version": "v1",
		"description": "The HTTP API of Taskraft. Any master accepts requests, and forwards them to the leader if necessary. Empty fields are omitted from responses, and 64-bit integers are strings. Durations are seconds with an s, such as 30s.",
	}
	doc["produces"] = []string{mimeJSON, mimeProblem}
	doc["securityDefinitions"] = object{tokenScheme: object{
		"type": "apiKey", "in": "header", "name": "Authorization", "description": "The word Bearer, a space, and the token. " + aboutTokens,
	}}
	doc["security"] = []object{{tokenScheme: []string{}}, {}}
	doc["responses"] = problemResponses()
	definitions := doc["definitions"].(object)
	definitions["Problem"] = problemSchema
	maps.Copy(fieldsOf(definitions, "TaskSpec"), payloadKeys)
	// Generated Java clients send an unset list or map as an empty one, unless it is nullable. But an
	// empty argv is rejected, and an empty setting replaces the queue's.
	fieldsOf(definitions, "TaskSpec")["argv"].(object)["x-nullable"] = true
	for _, setting := range fieldsOf(definitions, "QueueSettings") {
		setting := setting.(object)
		if setting["type"] == "array" || setting["type"] == "object" {
			setting["x-nullable"] = true
		}
		// They also send the default of an unset enum, which would count as a change of that setting.
		if ref, ok := setting["$ref"].(string); ok {
			delete(definitions[strings.TrimPrefix(ref, "#/definitions/")].(object), "default")
		}
	}
	// Generated clients have one type for all successes of an operation, so this one has the fields of both answers.
	submitted := definitions["SubmitTaskResponse"].(object)
	submitted["description"] = "The task's id, with existing, replaced and position. With Prefer: wait it is the task's record instead."
	maps.Copy(submitted["properties"].(object), fieldsOf(definitions, "Task"))
	for path, methods := range doc["paths"].(object) {
		for method, op := range methods.(object) {
			complement(path, method, op.(object), definitions)
		}
	}
	out, err := json.Marshal(doc)
	if err != nil {
		panic(err)
	}
	return out
})

// fieldsOf returns the properties of a definition. An empty message has none.
func fieldsOf(definitions object, name string) object {
	fields, _ := definitions[name].(object)["properties"].(object)
	return fields
}

// complement adds to one operation.
func complement(path, method string, op, definitions object) {
	if op["operationId"] == "SubmitTask2" {
		op["operationId"] = "SubmitTaskShort"
	}
	e := endpoint{path, method}
	op["responses"] = e.responses(op["responses"].(object)["200"].(object), definitions)
	parameters, _ := op["parameters"].([]any)
	switch {
	case e.socket():
		parameters = nil // the generator takes the fields of the messages for parameters
		op["description"] = "A WebSocket with one JSON message in each text message. The response schema describes the master's messages."
	case path == blobsPath:
		op["consumes"] = []string{mimeBytes}
		parameters = []any{object{"name": "body", "in": "body", "required": true, "schema": rawBytes}}
		fields := fieldsOf(definitions, "Upload")
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			p := object{"name": name, "in": "query", "required": false}
			maps.Copy(p, fields[name].(object))
			parameters = append(parameters, p)
		}
	case e.downloads():
		op["produces"] = []string{mimeBytes, mimeProblem}
	case e.streams():
		op["produces"] = []string{mimeLines, mimeEvents, mimeProblem}
	case method == "patch":
		op["consumes"] = []string{mimeJSON, mimePatch}
	case method == "post" && path == "/v1/batches":
		op["consumes"] = []string{mimeJSON, mimeLines}
	}
	op["parameters"] = append(parameters, e.parameters()...)
}

// endpoint is the path and the lower-case method of an operation.
type endpoint struct{ path, method string }

func (e endpoint) submitsTask() bool {
	return e.method == "post" && strings.HasSuffix(e.path, "/tasks")
}

func (e endpoint) takesKey() bool {
	return e.submitsTask() || e.method == "post" && e.path == "/v1/batches"
}

// waits reports whether the operation honours Prefer: wait.
func (e endpoint) waits() bool {
	return e.submitsTask() || e.method == "get" && (strings.HasSuffix(e.path, "/tasks/{id}") || e.path == "/v1/batches/{id}")
}

func (e endpoint) socket() bool {
	_, ok := socketMethods[e.path]
	return ok
}

func (e endpoint) streams() bool {
	return !e.socket() && (strings.HasSuffix(e.path, ":watch") || strings.HasSuffix(e.path, ":follow"))
}

func (e endpoint) downloads() bool { return strings.HasSuffix(e.path, "/{blob}") }

var rawBytes = object{"type": "string", "format": "binary"}

// parameters returns the parameters that are not fields of the request message.
func (e endpoint) parameters() (all []any) {
	if e.takesKey() {
		all = append(all, header("Idempotency-Key", "Repeating a request with the same key and content returns the same task or batch. Different content gets 422."))
	}
	if e.waits() {
		all = append(all, header("Prefer", "wait=N waits up to N seconds (at most 60) for the task or batch to finish, and returns it."))
	}
	if e.method != "get" {
		all = append(all,
			header(callHeader, "CLIENT NUMBER UNANSWERED: a random client id of 32 hexadecimal digits, the number of this call, and the lowest call number that has no response yet. This makes the request safe to retry. Append the word again in a retry."),
			header(nonceHeader, "16 random hexadecimal digits, the same in all retries of a call. It tells identical calls of forked processes apart."))
	}
	if e.submitsTask() || strings.HasSuffix(e.path, ":poll") || e.method == "get" && (strings.Contains(e.path, "/tasks") || strings.Contains(e.path, "/broadcasts")) {
		all = append(all, header("Taskraft-Blobs", "1 if the client can download large values, which responses then name in payload_blob and result_blob."))
	}
	switch e.path {
	case "/v1/events:watch":
		all = append(all, header("Last-Event-ID", "The cursor to resume from, as sent by a browser's EventSource. It overrides since."))
	case "/v1/tasks/{id}:follow":
		all = append(all, header("Last-Event-ID", "The event to resume after, as sent by a browser's EventSource. It overrides fence and offset."))
	}
	return append(all, object{
		"name": redirectParam, "in": "query", "type": "boolean", "required": false,
		"description": "respond with a 307 redirect to the leader instead of forwarding the request",
	})
}

func header(name, description string) object {
	return object{"name": name, "in": "header", "type": "string", "required": false, "description": description}
}

// payloadKeys may stand for the payload in a body; answers have none of them.
var payloadKeys = object{
	"text": object{"type": "string", "description": "the payload as plain text, instead of payload"},
	"json": object{"description": "the payload as any JSON value, kept byte for byte"},
	"argv": object{"type": "array", "items": object{"type": "string"}, "minItems": 1, "description": "a program and its arguments, in place of kind and payload"},
}

var problemSchema = object{
	"type": "object", "description": "application/problem+json (RFC 9457)",
	"required": []string{"type", "title", "status", "reason"},
	"properties": object{
		"type": object{"type": "string"}, "title": object{"type": "string"}, "status": object{"type": "integer"},
		"detail": object{"type": "string"}, "reason": object{"type": "string", "description": "The stable error code. See docs/reference/errors.md."},
		"metadata": object{"type": "object", "additionalProperties": object{"type": "string"}},
		"fields": object{"type": "array", "items": object{"type": "object", "properties": object{
			"field": object{"type": "string"}, "description": object{"type": "string"},
		}}},
	},
}
