package renderer

import "fmt"

// checkStableName rejects stable_name for an App with rolling updates. With stable_name, a new instance takes over the old instance's name, which is
// impossible if both must run at the same time.
func checkStableName(r Renderer, a App) []Problem {
	class := r.Type().Class
	if c, ok := r.(Classer); ok {
		if a.Replicas == 0 { // Terraform doesn't know the value yet, and the class may depend on it
			return nil
		}
		class = c.Class(a)
	}

	if !a.StableName || !class.AllowsRolling() {
		return nil
	}
	return []Problem{{"stable_name", "Stable name not supported", fmt.Sprintf("In this App of type %s, a new instance joins the cluster "+
		"while the old instance runs, so they can't have the same name. Remove stable_name. "+
		"Let other Apps connect through an App of type haproxy with stable_name.", r.Type().Name)}}
}
