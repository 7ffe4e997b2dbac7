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

	policy := p.orDefault()
	for i := range policy.major(first) {
		// Number returns 0 for a missing number. After the first position, 0 therefore matches anything: MariaDB's tag "11" may be 11.8.
		bothGiven := i == 0 || (first.Number(i) != 0 && second.Number(i) != 0)
		if first.Number(i) != second.Number(i) && bothGiven {
			return false
		}
	}
	return true
}
