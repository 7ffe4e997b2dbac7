// Package renderer defines the interfaces between the engine (package rollout) and the App types. Each App type describes
// the instance to create (Desired), checks its health (Healthy) and makes it serve (Promote). Optional interfaces add
// reloads, clusters, version skew and major upgrades. The engine has steps and messages for these, even if only one type uses them.
package renderer
