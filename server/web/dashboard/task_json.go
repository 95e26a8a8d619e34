package dashboard

import (
	"bytes"
	"encoding/json"
	"strings"
)

const (
	// maxInlineJSONWidth is the length up to which a JSON list or object is shown on one line.
	maxInlineJSONWidth = 72
	maxIndentDepth     = 24 // hostile input may have thousands of levels
)

// prettyPayload formats JSON for display. Short lists and objects stay on one line, and a
// multi-line string becomes a block of lines. Data that is not JSON is formatted by textOrHex.
func prettyPayload(data []byte) string {
	if !json.Valid(data) {
		return textOrHex(data)
	}
	var s string
	if json.Unmarshal(data, &s) == nil {
		return s
	}
	var b strings.Builder
	writePrettyJSON(&b, data, 0)
	return b.String()
}

// writePrettyJSON writes an indented value, and reports whether it ends in the block of a
// multi-line string. No comma may follow such a block, because it would look like part of the
// string.
func writePrettyJSON(b *strings.Builder, raw json.RawMessage, depth int) (endsInTextBlock bool) {
	raw = bytes.TrimSpace(raw)
	indent := "\n" + strings.Repeat("  ", depth)
	if raw[0] == '"' {
		var s string
		if json.Unmarshal(raw, &s) == nil && strings.Contains(s, "\n") {
			b.WriteString("|" + indent + "  " + strings.ReplaceAll(strings.TrimSuffix(s, "\n"), "\n", indent+"  "))
			return true
		}
	}
	forceInline := depth == maxIndentDepth || (raw[0] != '{' && raw[0] != '[')
	if line, short := inlineJSON(raw, forceInline); short || forceInline {
		b.WriteString(line)
		return false
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	_, _ = d.Token() // raw is valid, and starts with a bracket
	b.WriteByte(raw[0])
	for first := true; d.More(); first = false {
		if !first && !endsInTextBlock {
			b.WriteByte(',')
		}
		b.WriteString(indent + "  ")
		if raw[0] == '{' {
			key, _ := d.Token()
			b.WriteString(encodeToken(key) + ": ")
		}
		var value json.RawMessage
		if d.Decode(&value) != nil {
			return false
		}
		endsInTextBlock = writePrettyJSON(b, value, depth+1)
	}
	b.WriteString(indent)
	b.WriteByte(raw[len(raw)-1])
	return false
}

// inlineJSON formats JSON on one line. short is false if the line is too wide or contains a
// multi-line string. In that case line is incomplete, unless force is set.
func inlineJSON(raw []byte, force bool) (line string, short bool) {
	var b strings.Builder
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	short = true
	var open []json.Delim // the brackets that enclose the next token
	for expectKey, separator := false, ""; ; {
		token, err := d.Token()
		short = short && b.Len() <= maxInlineJSONWidth
		if err != nil || (!short && !force) {
			return b.String(), short
		}
		if delim, ok := token.(json.Delim); ok && (delim == '}' || delim == ']') {
			b.WriteString(delim.String())
			open = open[:len(open)-1]
		} else {
			b.WriteString(separator)
			text, isText := token.(string)
			short = short && !(isText && strings.Contains(text, "\n"))
			b.WriteString(encodeToken(token))
			if expectKey {
				expectKey, separator = false, ": "
				continue
			}
			if isOpening := ok; isOpening {
				open = append(open, delim)
				separator = ""
				expectKey = delim == '{'
				continue
			}
		}
		separator, expectKey = ", ", len(open) > 0 && open[len(open)-1] == '{'
	}
}

// encodeToken encodes a JSON token, without HTML escapes.
func encodeToken(token json.Token) string {
	if d, ok := token.(json.Delim); ok {
		return d.String()
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(token) // a decoded token can always be encoded
	return strings.TrimSuffix(b.String(), "\n")
}
