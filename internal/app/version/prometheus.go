package version

// Prometheus is the policy of Prometheus, which follows semantic versioning. It limits downgrades with existing data.
var Prometheus = &Policy{majorLength: leading(1), minorLength: 2, majorNoun: "major version", checkChange: prometheusStep}

// prometheusStep refuses downgrades to releases that can't read the data: "a Prometheus v3 TSDB can only be read by a Prometheus v2.55 or
// newer" (Prometheus' "3.0 migration guide"). 2.53.5 and later 2.53 releases can read it too.
func prometheusStep(from, to Version) Compatibility {
	switch {
	case from.Number(0) >= 3 && !reads3(to):
		return refuse("Use 2.55 or 2.53.5, or create a new App with an empty volume",
			"Prometheus %s can't read the data of Prometheus 3", to)
	case to.Number(0) >= 3 && !reads3(from):
		return allowWith("%s may not be able to read the data of %s: after this update you can only downgrade to 2.55, or to 2.53.5 or a later 2.53 release", from, to)
	}
	return allowed
}

// reads3 reports whether a release can read the data of Prometheus 3.
func reads3(v Version) bool {
	return v.Number(0) >= 3 || v.Number(0) == 2 && (v.Number(1) >= 55 || v.Number(1) == 53 && v.Number(2) >= 5)
}
