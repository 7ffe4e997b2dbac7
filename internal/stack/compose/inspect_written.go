package compose

import (
	"context"
	"fmt"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

// addWritten adds to each service its keys as the files have them, with variables instead of their values. It leaves them empty for a service of an
// included file, which has variables of its own, and if the files can't be merged in that form.
func (r *reader) addWritten(ctx context.Context, services []InspectedService) {
	details := r.details
	details.Environment = types.Mapping{} // compose-go fills in `environment: [NAME]` even without interpolation
	model, _ := loader.LoadModelWithContext(ctx, details, r.configureLoader, func(o *loader.Options) {
		o.SkipInterpolation, o.SkipValidation = true, true
		o.SkipNormalization, o.SkipDefaultValues = true, true
		o.SkipInclude = true
	})
	for n, s := range services {
		services[n].WrittenLabels = s.Labels
		if written := asMap(asMap(model["services"])[s.Name]); written["image"] != nil {
			services[n].Written = written
			services[n].WrittenLabels, services[n].WrittenEnvironment = pairsOf(written["labels"]), pairsOf(written["environment"])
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
