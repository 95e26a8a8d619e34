package app

import "encoding/json"

// JSONOrText returns a typed value for json.Marshal: JSON as it is, any other text as a string, and no text as null.
func JSONOrText(text string) any {
	switch {
	case text == "":
		return nil
	case json.Valid([]byte(text)):
		return json.RawMessage(text)
	}
	return text
}
