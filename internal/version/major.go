package version

// SameMajor reports whether two versions can belong to the same major release. That is also true if one is unknown, or too short to tell.
func SameMajor(appType, a, b string) bool {
	first, err := ParseFor(appType, a)
	if err != nil {
		return true
	}
	second, err := ParseFor(appType, b)
	if err != nil {
		return true
	}
	s, _ := PolicyOf(appType).(scheme)
	for i := range s.major(first) {
		// A missing number is 0: MariaDB's tag "11" contains 11.8.
		if first.Number(i) != second.Number(i) && (i == 0 || first.Number(i) != 0 && second.Number(i) != 0) {
			return false
		}
	}
	return true
}
