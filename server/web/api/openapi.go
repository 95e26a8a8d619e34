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
var generatedOpenAPI []byte

// jsonObject is a decoded JSON object.
type jsonObject = map[string]any

const openAPI2Path = "/openapi.json"

// The security scheme. It is optional, because a cluster without a cluster key has no tokens.
const (
	tokenScheme      = "token"
	tokenDescription = "A cluster with a cluster key requires an access token (taskraft token create), and accepts it only over HTTPS."
)

// serveOpenAPI2 serves the OpenAPI 2.0 document.
func serveOpenAPI2(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", mimeJSON)
	_, _ = w.Write(openAPI2Document()) // fails only if the client has disconnected
}

// openAPI2Document returns the generated document, extended with the parts that the generator
// cannot produce: headers, statuses and problems.
var openAPI2Document = sync.OnceValue(func() []byte {
	var doc jsonObject
	if err := json.Unmarshal(generatedOpenAPI, &doc); err != nil {
		panic(err) // the document is embedded, so it is valid
	}
	doc["info"] = jsonObject{
		"title": "Taskraft", "version": "v1",
		"description": "The HTTP API of Taskraft. Any master accepts requests, and forwards them to the leader if necessary. Empty fields are omitted from responses, and 64-bit integers are strings. Durations are seconds with an s, such as 30s.",
	}
	doc["produces"] = []string{mimeJSON, mimeProblem}
	doc["securityDefinitions"] = jsonObject{tokenScheme: jsonObject{
		"type": "apiKey", "in": "header", "name": "Authorization", "description": "The word Bearer, a space, and the token. " + tokenDescription,
	}}
	doc["security"] = []jsonObject{{tokenScheme: []string{}}, {}}
	doc["responses"] = problemResponses()
	definitions := doc["definitions"].(jsonObject)
	definitions["Problem"] = problemSchema
	maps.Copy(definitionProperties(definitions, "TaskSpec"), payloadAlternatives)
	// Generated Java clients send an unset list or map as an empty one, unless it is nullable. But
	// an empty argv is rejected, and an empty setting replaces the queue's current value.
	definitionProperties(definitions, "TaskSpec")["argv"].(jsonObject)["x-nullable"] = true
	for _, setting := range definitionProperties(definitions, "QueueSettings") {
		setting := setting.(jsonObject)
		if setting["type"] == "array" || setting["type"] == "object" {
			setting["x-nullable"] = true
		}
		// Generated Java clients also send an unset enum as its default value, which would change
		// the queue's setting. Remove the default.
		if ref, ok := setting["$ref"].(string); ok {
			delete(definitions[strings.TrimPrefix(ref, "#/definitions/")].(jsonObject), "default")
		}
	}
	// A submit responds with the task's id, or with the whole task if the request has Prefer: wait.
	// Generated clients have only one type for an operation's successful responses, so
	// SubmitTaskResponse gets the fields of both.
	submitted := definitions["SubmitTaskResponse"].(jsonObject)
	submitted["description"] = "The task's id, with existing, replaced and position. With Prefer: wait it is the task's record instead."
	maps.Copy(submitted["properties"].(jsonObject), definitionProperties(definitions, "Task"))
	for path, methods := range doc["paths"].(jsonObject) {
		for method, op := range methods.(jsonObject) {
			extendOperation(path, method, op.(jsonObject), definitions)
		}
	}
	out, err := json.Marshal(doc)
	if err != nil {
		panic(err)
	}
	return out
})

// definitionProperties returns the properties of a definition, or nil for an empty message.
func definitionProperties(definitions jsonObject, name string) jsonObject {
	fields, _ := definitions[name].(jsonObject)["properties"].(jsonObject)
	return fields
}

// extendOperation adds the responses, media types and parameters that the generator cannot produce
// to one operation.
func extendOperation(path, method string, op, definitions jsonObject) {
	if op["operationId"] == "SubmitTask2" {
		op["operationId"] = "SubmitTaskShort"
	}
	e := endpoint{path, method}
	op["responses"] = e.responses(op["responses"].(jsonObject)["200"].(jsonObject), definitions)
	parameters, _ := op["parameters"].([]any)
	switch {
	case e.isWebSocket():
		parameters = nil // the generator mistakes the fields of the messages for parameters
		op["description"] = "A WebSocket with one JSON message in each text message. The response schema describes the master's messages."
	case path == blobsPath:
		op["consumes"] = []string{mimeBytes}
		parameters = []any{jsonObject{"name": "body", "in": "body", "required": true, "schema": rawBytesSchema}}
		fields := definitionProperties(definitions, "Upload")
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			p := jsonObject{"name": name, "in": "query", "required": false}
			maps.Copy(p, fields[name].(jsonObject))
			parameters = append(parameters, p)
		}
	case e.isDownload():
		op["produces"] = []string{mimeBytes, mimeProblem}
	case e.isStream():
		op["produces"] = []string{mimeNDJSON, mimeSSE, mimeProblem}
	case method == "patch":
		op["consumes"] = []string{mimeJSON, mimeMergePatch}
	case method == "post" && path == "/v1/batches":
		op["consumes"] = []string{mimeJSON, mimeNDJSON}
	}
	op["parameters"] = append(parameters, e.extraParameters()...)
}

// endpoint is the path and the lower-case method of an operation.
type endpoint struct{ path, method string }

func (e endpoint) submitsTask() bool {
	return e.method == "post" && strings.HasSuffix(e.path, "/tasks")
}

func (e endpoint) takesIdempotencyKey() bool {
	return e.submitsTask() || (e.method == "post" && e.path == "/v1/batches")
}

// supportsPreferWait reports whether the operation honours Prefer: wait.
func (e endpoint) supportsPreferWait() bool {
	return e.submitsTask() || (e.method == "get" && (strings.HasSuffix(e.path, "/tasks/{id}") || e.path == "/v1/batches/{id}"))
}

func (e endpoint) isWebSocket() bool {
	_, ok := socketMethods[e.path]
	return ok
}

func (e endpoint) isStream() bool {
	return !e.isWebSocket() && (strings.HasSuffix(e.path, ":watch") || strings.HasSuffix(e.path, ":follow"))
}

func (e endpoint) isDownload() bool { return strings.HasSuffix(e.path, "/{blob}") }

var rawBytesSchema = jsonObject{"type": "string", "format": "binary"}

// extraParameters returns the parameters that are not fields of the request message.
func (e endpoint) extraParameters() (all []any) {
	if e.takesIdempotencyKey() {
		all = append(all, headerParameter("Idempotency-Key", "Repeating a request with the same key and content returns the same task or batch. Different content gets 422."))
	}
	if e.supportsPreferWait() {
		all = append(all, headerParameter("Prefer", "wait=N waits up to N seconds (at most 60) for the task or batch to finish, and returns it."))
	}
	if e.method != "get" {
		all = append(all,
			headerParameter(callHeader, "CLIENT NUMBER UNANSWERED: a random client id of 32 hexadecimal digits, the number of this call, and the lowest call number that has no response yet. This makes the request safe to retry. Append the word again in a retry."),
			headerParameter(nonceHeader, "16 random hexadecimal digits, the same in all retries of a call. It tells identical calls of forked processes apart."))
	}
	if e.submitsTask() || strings.HasSuffix(e.path, ":poll") || (e.method == "get" && (strings.Contains(e.path, "/tasks") || strings.Contains(e.path, "/broadcasts"))) {
		all = append(all, headerParameter("Taskraft-Blobs", "1 if the client can download large values, which responses then name in payload_blob and result_blob."))
	}
	switch e.path {
	case "/v1/events:watch":
		all = append(all, headerParameter("Last-Event-ID", "The cursor to resume from, as sent by a browser's EventSource. It overrides since."))
	case "/v1/tasks/{id}:follow":
		all = append(all, headerParameter("Last-Event-ID", "The event to resume after, as sent by a browser's EventSource. It overrides fence and offset."))
	}
	return append(all, jsonObject{
		"name": redirectParam, "in": "query", "type": "boolean", "required": false,
		"description": "respond with a 307 redirect to the leader instead of forwarding the request",
	})
}

func headerParameter(name, description string) jsonObject {
	return jsonObject{"name": name, "in": "header", "type": "string", "required": false, "description": description}
}

// payloadAlternatives are the fields that a request body may have instead of payload. Responses
// never have them.
var payloadAlternatives = jsonObject{
	"text": jsonObject{"type": "string", "description": "the payload as plain text, instead of payload"},
	"json": jsonObject{"description": "the payload as any JSON value, kept byte for byte"},
	"argv": jsonObject{"type": "array", "items": jsonObject{"type": "string"}, "minItems": 1, "description": "a program and its arguments, in place of kind and payload"},
}

var problemSchema = jsonObject{
	"type": "object", "description": "application/problem+json (RFC 9457)",
	"required": []string{"type", "title", "status", "reason"},
	"properties": jsonObject{
		"type": jsonObject{"type": "string"}, "title": jsonObject{"type": "string"}, "status": jsonObject{"type": "integer"},
		"detail": jsonObject{"type": "string"}, "reason": jsonObject{"type": "string", "description": "The stable error code. See docs/reference/errors.md."},
		"metadata": jsonObject{"type": "object", "additionalProperties": jsonObject{"type": "string"}},
		"fields": jsonObject{"type": "array", "items": jsonObject{"type": "object", "properties": jsonObject{
			"field": jsonObject{"type": "string"}, "description": jsonObject{"type": "string"},
		}}},
	},
}
