package api

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
)

// openAPI3Path serves the same description as openAPI2Path, in the version that current code
// generators read.
const openAPI3Path = "/openapi3.json"

func serveOpenAPI3(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", mimeJSON)
	_, _ = w.Write(openAPI3Document()) // fails only if the client has disconnected
}

// openAPI3Document returns openAPI2Document converted to OpenAPI 3.0, because the generator writes
// only 2.0. The conversion covers only the few features that the document uses.
var openAPI3Document = sync.OnceValue(func() []byte {
	var doc jsonObject
	if err := json.Unmarshal(openAPI2Document(), &doc); err != nil {
		panic(err) // the document is built in, so it is valid
	}
	for _, methods := range doc["paths"].(jsonObject) {
		for _, op := range methods.(jsonObject) {
			convertOperation(op.(jsonObject))
		}
	}
	for _, r := range doc["responses"].(jsonObject) {
		convertResponse(r.(jsonObject), []any{mimeProblem})
	}
	definitions := doc["definitions"].(jsonObject)
	for name := range definitions {
		for _, field := range definitionProperties(definitions, name) {
			convertField(field.(jsonObject))
		}
	}
	out, err := json.Marshal(jsonObject{
		"openapi": "3.0.3", "info": doc["info"], "tags": doc["tags"], "paths": doc["paths"], "security": doc["security"],
		"components": jsonObject{
			"schemas": definitions, "responses": doc["responses"],
			"securitySchemes": jsonObject{tokenScheme: jsonObject{"type": "http", "scheme": "bearer", "description": tokenDescription}},
		},
	})
	if err != nil {
		panic(err)
	}
	return []byte(strings.NewReplacer(`"#/definitions/`, `"#/components/schemas/`, `"#/responses/`, `"#/components/responses/`).Replace(string(out)))
})

func convertField(field jsonObject) {
	if ref, ok := field["$ref"]; ok && len(field) > 1 { // a $ref must have no sibling keys, not even a description
		field["allOf"] = []jsonObject{{"$ref": ref}}
		delete(field, "$ref")
	}
	if items, ok := field["items"].(jsonObject); ok && items["$ref"] != nil {
		delete(items, "type")
	}
	if nullable, ok := field["x-nullable"]; ok {
		field["nullable"] = nullable
		delete(field, "x-nullable")
	}
}

func convertOperation(op jsonObject) {
	consumes := takeMediaTypes(op, "consumes")
	produces := takeMediaTypes(op, "produces")
	var parameters []any
	for _, p := range op["parameters"].([]any) {
		p := p.(jsonObject)
		if p["in"] == "body" {
			op["requestBody"] = jsonObject{"required": true, "content": contentByMediaType(consumes, p["schema"])}
			continue
		}
		parameters = append(parameters, convertParameter(p))
	}
	op["parameters"] = parameters
	for status, r := range op["responses"].(jsonObject) {
		r := r.(jsonObject)
		if r["$ref"] != nil {
			continue
		}
		convertResponse(r, produces)
		// A 409 response has either the operation's own message or a problem as its body. OpenAPI
		// 2.0 can describe only one body for a status, so add the problem here.
		if status == "409" {
			r["content"].(jsonObject)[mimeProblem] = jsonObject{"schema": problemRef}
		}
	}
}

// takeMediaTypes removes a list of media types from an operation, and returns it without the type
// for problems. The default is JSON.
func takeMediaTypes(op jsonObject, key string) []any {
	media, ok := op[key].([]any)
	delete(op, key)
	if !ok {
		return []any{mimeJSON}
	}
	return slices.DeleteFunc(media, func(m any) bool { return m == mimeProblem })
}

func contentByMediaType(media []any, schema any) jsonObject {
	all := jsonObject{}
	for _, m := range media {
		all[m.(string)] = jsonObject{"schema": schema}
		if m == mimeSSE { // the events contain JSON, but the stream is not JSON
			all[mimeSSE] = jsonObject{}
		}
	}
	return all
}

func convertResponse(r jsonObject, media []any) {
	if schema, ok := r["schema"]; ok {
		r["content"] = contentByMediaType(media, schema)
		delete(r, "schema")
	}
	headers, _ := r["headers"].(jsonObject)
	for name, h := range headers {
		headers[name] = convertParameter(h.(jsonObject))
	}
}

// convertParameter moves the keys that describe a parameter's type into a nested schema.
func convertParameter(p jsonObject) jsonObject {
	schema, out := jsonObject{}, jsonObject{}
	for key, value := range p {
		switch key {
		case "name", "in", "description", "required":
			out[key] = value
		case "collectionFormat": // repeated parameters are the default in OpenAPI 3.0
		default:
			schema[key] = value
		}
	}
	out["schema"] = schema
	return out
}
