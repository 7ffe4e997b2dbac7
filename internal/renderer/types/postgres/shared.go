package postgres

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Once a cluster exists, Patroni reads the shared settings from etcd instead of from its files. The provider changes them
// through Patroni's API, and keeps settings that were made outside Terraform.

// wantedShared returns the desired values of the cluster-wide settings that need a restart.
func wantedShared(a renderer.App) map[string]string {
	return sortSettings(a.Params.Texts("postgresql")).shared
}

// wanted returns the desired cluster-wide configuration. It contains only the keys that the provider manages.
func wanted(a renderer.App) object {
	all := clusterConfig(a)
	parameters := wantedShared(a)
	maps.Copy(parameters, sortSettings(a.Params.Texts("postgresql")).sharedReloadable)
	all["postgresql"] = object{"parameters": parameters}
	return all
}

// patch returns the PATCH /config body that turns the current configuration ("is") into the desired one ("want"), or nil if
// they match. PostgreSQL settings that are not in the "named" list stay unchanged.
func patch(is, want object, named []string) object {
	change := object{}
	for key, value := range want {
		if key != "postgresql" && !same(is[key], value) {
			change[key] = value
		}
	}
	of := func(config object) map[string]string {
		texts := map[string]string{}
		server, _ := config["postgresql"].(object)
		switch parameters := server["parameters"].(type) {
		case map[string]string:
			maps.Copy(texts, parameters)
		case object:
			for name, value := range parameters {
				texts[name] = fmt.Sprint(value)
			}
		}
		return texts
	}
	have, parameters := of(is), object{}
	for name, value := range of(want) {
		if old, ok := have[name]; slices.Contains(named, name) && (!ok || old != value) {
			parameters[name] = value
		}
	}
	for name := range have {
		if _, keep := of(want)[name]; slices.Contains(named, name) && !keep {
			parameters[name] = nil
		}
	}
	if len(parameters) > 0 {
		change["postgresql"] = object{"parameters": parameters}
	}
	if len(change) == 0 {
		return nil
	}
	return change
}

// same compares two values as text, because decoding JSON turns an int into a float64.
func same(a, b any) bool { return a != nil && fmt.Sprint(a) == fmt.Sprint(b) }

// sharedSettings returns the names of all cluster-wide settings.
func sharedSettings() []string { return append(slices.Clone(shared), sharedReloadable) }
