package api

import (
	"mime"
	"strconv"
)

// negotiateMediaType returns the supported response type that the Accept headers prefer: the one
// with the highest q value, and the first of those. It returns "" if the headers name no supported
// type.
func negotiateMediaType(headers []string) string {
	best, bestQ := "", 0.0
	for _, h := range headers {
		for _, part := range splitOutsideQuotes(h, ',') {
			media, parameters, err := mime.ParseMediaType(part)
			if err != nil || (media != mimeJSON && media != mimeNDJSON && media != mimeSSE) {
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
