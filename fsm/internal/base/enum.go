package base

// EnumName returns the name of an enum's value i, or "unknown" if it is out of range.
func EnumName(names []string, i int) string {
	if i < len(names) {
		return names[i]
	}
	return "unknown"
}
