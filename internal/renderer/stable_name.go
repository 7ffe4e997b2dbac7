package renderer

import "fmt"

// checkStableName refuses stable_name if an update needs the old and the new instance at the same time.
func checkStableName(r Renderer, a App) []Problem {
	class := r.Type().Class
	if c, ok := r.(Classer); ok {
		if a.Replicas == 0 { // not known yet
			return nil
		}
		class = c.Class(a)
	}
	if !a.StableName || !class.Rolls() {
		return nil
	}
	return []Problem{{"stable_name", "Stable name not supported", fmt.Sprintf("In this App of type %s, a new instance joins the cluster "+
		"while the old instance runs, so they can't have the same name. Remove stable_name. "+
		"Let other Apps connect through an App of type haproxy with stable_name.", r.Type().Name)}}
}
