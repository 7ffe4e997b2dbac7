package version

// SameMajor reports whether two versions can belong to the same major release. That is also true if one is unknown, or too short to tell.
func SameMajor(p *Policy, a, b string) bool {
	first, err := ParseFor(p, a)
	if err != nil {
		return true
	}
	second, err := ParseFor(p, b)
	if err != nil {
		return true
	}
	s := p.orDefault()
	for i := range s.major(first) {
		// A missing number is 0: MariaDB's tag "11" contains 11.8.
		if first.Number(i) != second.Number(i) && (i == 0 || (first.Number(i) != 0 && second.Number(i) != 0)) {
			return false
		}
	}
	return true
}
