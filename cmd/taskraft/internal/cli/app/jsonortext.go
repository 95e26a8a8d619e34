package app

import "encoding/json"

// JSONOrText converts text that the user typed to a value for json.Marshal. Valid JSON is passed
// through, empty text becomes null, and any other text becomes a string.
func JSONOrText(text string) any {
	switch {
	case text == "":
		return nil
	case json.Valid([]byte(text)):
		return json.RawMessage(text)
	}
	return text
}
