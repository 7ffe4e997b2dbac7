package compose

import (
	"context"
	"fmt"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
)

// addWritten adds to each service its keys as the files have them, with variables instead of their values. It leaves them empty if the files can't be
// merged in that form, as if a variable names an included file.
func (r *reader) addWritten(ctx context.Context, services []InspectedService) {
	model, err := loader.LoadModelWithContext(ctx, r.details, r.configureLoader, func(o *loader.Options) {
		o.SkipInterpolation, o.SkipValidation, o.SkipNormalization, o.SkipDefaultValues = true, true, true, true
	})
	for n, s := range services {
		services[n].WrittenLabels = s.Labels
		if err == nil {
			written := asMap(asMap(model["services"])[s.Name])
			services[n].Written, services[n].WrittenLabels, services[n].WrittenEnvironment = written, pairsOf(written["labels"]), pairsOf(written["environment"])
		}
	}
}

// pairsOf converts labels or variables, which are a map or a list of NAME=VALUE. An entry without a value stands for the variable of that name.
func pairsOf(written any) map[string]string {
	all := map[string]string{}
	for name, value := range asMap(written) {
		all[name] = fmt.Sprint(value)
		if value == nil {
			all[name] = "${" + name + "}"
		}
	}
	entries, _ := written.([]any)
	for _, entry := range entries {
		name, value, hasValue := strings.Cut(fmt.Sprint(entry), "=")
		if !hasValue {
			value = "${" + name + "}"
		}
		all[name] = value
	}
	return all
}
