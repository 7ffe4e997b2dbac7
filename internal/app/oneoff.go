package app

import (
	"encoding/json"
	"strings"
)

// KeyOneOff is the only tag of a container of `homelabops run`. It holds a OneOff, as JSON.
const KeyOneOff = TagPrefix + "one-off"

// OneOffPrefix begins the name of each container of `homelabops run`.
const OneOffPrefix = "homelab-ops-run-"

// OneOff says what a container of `homelabops run` is a copy of: a service of a stack, or an App. Its JSON names are part of Format.
type OneOff struct {
	Stack   string `json:"stack,omitempty"`
	Service string `json:"service,omitempty"`
	App     string `json:"app,omitempty"`
}

// OneOffOf returns the zero value for any other instance.
func OneOffOf(config map[string]string) (o OneOff) {
	_ = json.Unmarshal([]byte(config[KeyOneOff]), &o)
	return o
}

// Tag returns the value of KeyOneOff.
func (o OneOff) Tag() string {
	text, _ := json.Marshal(o) // can't fail for strings
	return string(text)
}

// String returns the arguments of `homelabops run` that select the original.
func (o OneOff) String() string { return strings.TrimSpace(o.Stack + o.App + " " + o.Service) }
