package api

import (
	"maps"
	"net/http"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/server/web/problem"
)

var problemRef = jsonObject{"$ref": "#/definitions/Problem"}

// problemStatuses lists the statuses whose body is a problem. If applies is nil, any request can
// get the status.
var problemStatuses = []struct {
	status      int
	description string
	applies     func(endpoint) bool
}{
	{status: http.StatusTemporaryRedirect, description: "With redirect=1: another master is the leader. Location has the URL there."},
	{status: http.StatusBadRequest, description: "The request is malformed, or a field is invalid."},
	{status: http.StatusUnauthorized, description: "Authentication failed."},
	{status: http.StatusForbidden, description: "The token lacks a permission, the cluster requires TLS, or the request is cross-origin."},
	{status: http.StatusNotFound, description: "Something that the request names does not exist, or no longer does."},
	{status: http.StatusRequestTimeout, description: "The body did not arrive in time.", applies: endpoint.hasBody},
	{status: http.StatusConflict, description: "The cluster's state does not allow the request."},
	{
		status: http.StatusGone, description: "What the request asks about the log is no longer retained.",
		applies: func(e endpoint) bool { return strings.HasPrefix(e.path, "/v1/events") || e.path == "/v1/cluster/hash" },
	},
	{status: http.StatusRequestEntityTooLarge, description: "The body or a result is too large.", applies: endpoint.hasBody},
	{status: http.StatusUnsupportedMediaType, description: "The body is not JSON, or is compressed.", applies: endpoint.hasBody},
	{status: http.StatusMisdirectedRequest, description: "The Host header is not a name of this master."},
	{status: http.StatusUnprocessableEntity, description: "The idempotency key was used with different content.", applies: endpoint.takesIdempotencyKey},
	{status: http.StatusUpgradeRequired, description: "The request is not a WebSocket handshake.", applies: endpoint.isWebSocket},
	{status: http.StatusTooManyRequests, description: "A limit was reached. Nothing was changed."},
	{status: http.StatusServiceUnavailable, description: "There is no leader, or the master is stopping. Nothing was changed, so retry."},
	{status: http.StatusGatewayTimeout, description: "The leader was lost during the request, which may have taken effect."},
}

func (e endpoint) hasBody() bool { return e.method == "post" || e.method == "patch" }

// responseName returns the name of a status among the document's shared responses.
func responseName(status int) string { return strings.ReplaceAll(http.StatusText(status), " ", "") }

const otherProblemName = "OtherError"

// problemResponses returns the shared responses.
func problemResponses() jsonObject {
	response := func(description string) jsonObject {
		return jsonObject{"description": description, "schema": problemRef, "headers": responseHeaders(problem.ReasonHeader, "Retry-After", leaderHeader)}
	}
	all := jsonObject{otherProblemName: response("Another error, such as an internal one.")}
	for _, p := range problemStatuses {
		all[responseName(p.status)] = response(p.description)
	}
	return all
}

var headerDescriptions = map[string]string{
	clusterHeader:        "The id of the cluster.",
	termHeader:           "The term of the log position that the response reflects.",
	indexHeader:          "The index of that log position. Pass it as min_index to read your own writes on any master.",
	ageHeader:            "Seconds since this master last heard from the leader.",
	leaderHeader:         "The URL of the leader.",
	warningHeader:        "How an ambiguous value of the request was interpreted, and the warnings of a retry or an update.",
	problem.ReasonHeader: "The reason, as in the body.",
	"Retry-After":        "Seconds after which a retry may succeed.",
	"Location":           "The path of the resource.",
	"Preference-Applied": "Present if Prefer: wait was honored.",
}

func responseHeaders(names ...string) jsonObject {
	all := jsonObject{}
	for _, name := range names {
		all[name] = jsonObject{"type": "string", "description": headerDescriptions[name]}
	}
	return all
}

// responses returns all responses of an operation, given the success response from the generator.
func (e endpoint) responses(generated, definitions jsonObject) jsonObject {
	all := jsonObject{"default": jsonObject{"$ref": "#/responses/" + otherProblemName}}
	for _, p := range problemStatuses {
		if p.applies == nil || p.applies(e) {
			all[strconv.Itoa(p.status)] = jsonObject{"$ref": "#/responses/" + responseName(p.status)}
		}
	}
	schema := generated["schema"].(jsonObject)
	headers := []string{clusterHeader, termHeader, indexHeader, ageHeader, leaderHeader, warningHeader}
	if e.supportsPreferWait() {
		headers = append(headers, "Preference-Applied")
	}
	add := func(status, description string) {
		all[status] = jsonObject{"description": description, "schema": schema, "headers": responseHeaders(headers...)}
	}
	switch {
	case e.isWebSocket():
		schema = schema["properties"].(jsonObject)["result"].(jsonObject)
		headers = []string{leaderHeader}
		add("101", "The WebSocket is open.")
	case e.isDownload():
		schema, headers = rawBytesSchema, []string{leaderHeader}
		add("200", "The bytes of the blob. ETag has its reference.")
	case e.isStream():
		maps.Copy(schema["properties"].(jsonObject), streamErrorSchema)
		add("200", "A stream of JSON lines, each with this schema, or of server-sent events if Accept prefers them.")
		if strings.HasSuffix(e.path, ":follow") {
			all["204"] = jsonObject{"description": "Last-Event-ID is the task's last event."}
		}
	case e.takesIdempotencyKey() || (e.method == "post" && e.path == "/v1/schedules"):
		headers = append(headers, "Location")
		add("200", "The same request was already accepted.")
		add("201", "Accepted, and on disk on a quorum of the masters.")
		if e.submitsTask() {
			add("201", "Accepted, and on disk on a quorum of the masters. With Prefer: wait, the task has also finished.")
			add("202", "With Prefer: wait: accepted, but not finished in time.")
		}
	case e.path == "/v1/tasks:batch":
		add("201", "Accepted, and on disk on a quorum of the masters.")
	default:
		add("200", "Success.")
	}
	if ref, ok := schema["$ref"].(string); ok && definitionProperties(definitions, strings.TrimPrefix(ref, "#/definitions/"))["outcome"] != nil {
		add("409", "Rejected. The body has the outcome, or is a problem if the cluster's state does not allow the request.")
	}
	return all
}

// streamErrorSchema describes the last line of a stream that fails after it has started.
var streamErrorSchema = jsonObject{"error": jsonObject{
	"type": "object", "description": "In place of result in the last line: why the stream has failed, as a google.rpc.Status.",
	"properties": jsonObject{
		"code": jsonObject{"type": "integer"}, "message": jsonObject{"type": "string"},
		"details": jsonObject{"type": "array", "items": jsonObject{"type": "object", "additionalProperties": true}},
	},
}}
