package version

import "fmt"

// The policies of Kubernetes, which follows semantic versioning. Its "Version Skew Policy"
// (kubernetes.io/releases/version-skew-policy) defines the supported changes and combinations; only minor releases count.
var (
	KubernetesControlPlane = &Policy{majorLength: leading(1), minorLength: 2, majorNoun: "major version", isUpgradeFinal: true, checkChange: controlPlaneStep}
	KubernetesWorker       = &Policy{majorLength: leading(1), minorLength: 2, majorNoun: "major version", checkChange: workerStep}
)

// controlPlaneStep allows upgrades by at most one minor release, as the policy requires. It refuses downgrades to an older
// minor release, which the policy doesn't mention.
func controlPlaneStep(from, to Version) Compatibility {
	f, t := from.Number(1), to.Number(1)
	switch {
	case from.Number(0) != to.Number(0):
		return otherKubernetes(from, to)
	case t > f+1:
		return refuse(inTurn(from, f+1, t), "a control plane can only be upgraded by one minor release at a time, but %s → %s skips %s", from, to, minors(from, f+1, t-1))
	case t < f:
		return refuse("Create a new App with Kubernetes "+to.Series(2)+" and restore a backup of etcd from before the upgrade",
			"a control plane can't be downgraded from %s to %s, since the older release may not be able to read the data", from.Series(2), to.Series(2))
	}
	return allowed
}

// workerStep allows a change if one control plane could support both versions. It also allows downgrades, because a worker is drained and
// recreated. Skew checks the actual control plane.
func workerStep(from, to Version) Compatibility {
	older, newer := from, to
	if to.compareSoftware(from) < 0 {
		older, newer = to, from
	}
	behind := mayLag(older)
	instead := fmt.Sprintf("Change to %d.%d first, and upgrade the control plane before the workers if necessary", older.Number(0), older.Number(1)+behind)
	if older == to {
		instead = fmt.Sprintf("Use %d.%d or a later release", newer.Number(0), newer.Number(1)-behind)
	}
	switch {
	case from.Number(0) != to.Number(0):
		return otherKubernetes(from, to)
	case newer.Number(1)-older.Number(1) > behind:
		return refuse(instead,
			"%s and %s workers can't run in the same cluster: a %s worker can be at most %d minor releases older than its control plane", from, to, older.Series(2), behind)
	}
	return allowed
}

// Skew checks whether a control plane supports a worker's version. If the API servers run different versions, call it for each. Versions
// that can't be compared are allowed with a warning.
func Skew(controlPlane, worker string) Compatibility {
	c, err := Parse(controlPlane)
	if err != nil {
		return allowWith("could not check whether the control plane supports the worker, because the version of the control plane is not recognized: %s", err)
	}
	w, err := Parse(worker)
	if err != nil {
		return allowWith("could not check whether the control plane supports the worker, because the version of the worker is not recognized: %s", err)
	}
	switch behind := c.Number(1) - w.Number(1); {
	case c.Number(0) != w.Number(0):
		return otherKubernetes(c, w)
	case behind < 0:
		return refuse(fmt.Sprintf("Upgrade the control plane to %s first", w.Series(2)), "a worker must not be newer than its control plane, but %s is newer than %s", w, c)
	case behind > mayLag(w):
		return refuse(fmt.Sprintf("Upgrade the worker to %d.%d or later first, then the control plane", c.Number(0), oldestFor(c)),
			"a %s worker can be at most %d minor releases older than its control plane, but it would be %d releases older (worker %s, control plane %s)", w.Series(2), mayLag(w), behind, w, c)
	}
	return allowed
}

// mayLag returns the number of minor releases by which a worker may lag behind its control plane.
func mayLag(worker Version) int64 {
	if worker.Number(0) == 1 && worker.Number(1) < 25 {
		return 2
	}
	return 3
}

// oldestFor returns the oldest minor release that workers may run with the given control plane.
func oldestFor(controlPlane Version) int64 {
	if c := controlPlane.Number(1); c < 25+3 {
		return c - 2
	}
	return controlPlane.Number(1) - 3
}

func otherKubernetes(a, b Version) Compatibility {
	return refuse("Create a new cluster", "different major versions of Kubernetes are not supported: %s and %s", a, b)
}
