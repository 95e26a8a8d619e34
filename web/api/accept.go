package api

import (
	"mime"
	"strconv"
)

// negotiateMediaType returns the type that a client likes best of those that answers may have:
// the highest q, then the first. It is empty when the client names none of them.
func negotiateMediaType(headers []string) string {
	best, bestQ := "", 0.0
	for _, h := range headers {
		for _, part := range splitOutsideQuotes(h, ',') {
			media, parameters, err := mime.ParseMediaType(part)
			if err != nil || media != mimeJSON && media != mimeNDJSON && media != mimeSSE {
				continue
			}
			q := 1.0
			if text, ok := parameters["q"]; ok {
				if q, err = strconv.ParseFloat(text, 64); err != nil {
					q = 0
				}
			}
			if q > bestQ {
				best, bestQ = media, q
			}
		}
	}
	return best
}
