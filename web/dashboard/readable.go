package dashboard

import (
	"bytes"
	"encoding/json"
	"strings"
)

const (
	maxInlineJSONWidth = 72 // of a list or an object that stands on one line
	maxIndentDepth     = 24 // levels that are indented; a hostile text may have thousands
)

// prettyPayload shows JSON for people: short lists and objects on one line, and a text of several lines
// as these lines. Anything else is shown as it is.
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

// writePrettyJSON writes a value. One that ends with lines of a text takes no comma: it would be read as
// the text's.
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
	forceInline := depth == maxIndentDepth || raw[0] != '{' && raw[0] != '['
	if line, short := inlineJSON(raw, forceInline); short || forceInline {
		b.WriteString(line)
		return false
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	_, _ = d.Token() // it is valid, and begins with a bracket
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

// inlineJSON writes JSON on one line. It is not short if that is long, or a text has several lines; then
// only the whole is of use.
func inlineJSON(raw []byte, force bool) (line string, short bool) {
	var b strings.Builder
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	short = true
	var open []json.Delim // the brackets around the next token
	for expectKey, separator := false, ""; ; {
		token, err := d.Token()
		if short = short && b.Len() <= maxInlineJSONWidth; err != nil || !short && !force {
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
				open, separator, expectKey = append(open, delim), "", delim == '{'
				continue
			}
		}
		separator, expectKey = ", ", len(open) > 0 && open[len(open)-1] == '{'
	}
}

// encodeToken is a token as JSON without the escapes that it does not need.
func encodeToken(token json.Token) string {
	if d, ok := token.(json.Delim); ok {
		return d.String()
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(token) // it was decoded
	return strings.TrimSuffix(b.String(), "\n")
}
