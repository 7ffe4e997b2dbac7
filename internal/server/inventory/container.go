package inventory

// IsContainerImage reports whether the instance was created from a container image (OCI) instead of a system image.
func (i *Instance) IsContainerImage() bool { return i.Config["image.type"] == "oci" }

// HasImageVariables reports whether Incus has copied the variables of the container image to the instance's environment.* keys, as
// releases before 7.0.2 do. These always include HOME and TERM.
func (i *Instance) HasImageVariables() bool {
	return i.IsContainerImage() && i.Config["environment.HOME"] != "" && i.Config["environment.TERM"] != ""
}
