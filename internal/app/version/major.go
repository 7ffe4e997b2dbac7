package version

// SameMajor reports whether the versions a and b may belong to the same major release under the policy p. It also returns true if a version can't be
// parsed, or has too few numbers to tell.
func SameMajor(p *Policy, a, b string) bool {
	first, err := ParseFor(p, a)
	if err != nil {
		return true
	}
	second, err := ParseFor(p, b)
	if err != nil {
		return true
	}

	// A missing number matches anything: MariaDB's tag "11" may be 11.8, but "11.0" is not. Version.given counts the numbers in the text.
	for i := range min(p.orDefault().majorLength(first), first.given, second.given) {
		if first.Number(i) != second.Number(i) {
			return false
		}
	}
	return true
}
