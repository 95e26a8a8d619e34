// Package textsearch searches payloads for a text as users expect. It ignores case, and also finds
// text that a JSON encoder has escaped, as in "M\u00fcller".
package textsearch
