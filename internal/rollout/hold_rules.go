package rollout

import "github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"

// holdFacts describes an instance that takes part in an update.
type holdFacts struct {
	RestoresData bool // a rollback of the update would restore data
	IsEarly      bool // the user wants clients to reach the instance at once
	StaysOpen    bool // the instance keeps running, and is not known to reach any data
	MayBeTunnel  bool // the instance may get requests through a connection that it has opened itself, where no filter can hold them back
	HasVolumes   bool
	HasPorts     bool // it is a service with published ports
}

// isOutsider reports whether the instance may pass on the requests of clients, and so has to be held back like them.
func (f holdFacts) isOutsider() bool { return f.StaysOpen || (f.MayBeTunnel && !f.IsEarly) }

// decideHold returns whether an instance holds back its clients, and whether it may reach the instances that do.
func decideHold(f holdFacts) launcher.Hold {
	switch {
	case f.StaysOpen:
		return launcher.Hold{}
	case !f.RestoresData:
		return launcher.Hold{Blocks: f.HasPorts && !f.IsEarly}
	case f.IsEarly:
		return launcher.Hold{IsInsider: true}
	case f.MayBeTunnel:
		return launcher.Hold{Blocks: f.HasVolumes}
	}
	return launcher.Hold{Blocks: true, IsInsider: true}
}
