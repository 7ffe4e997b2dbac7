package typepage

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// FileName is the name of the page in the folder of the guides.
const FileName = "types.md"

const header = "---\npage_title: \"App types\"\nsubcategory: \"5. Reference\"\ndescription: |-\n" +
	"  The images, health checks and parameters of each type of homelabops_app.\n---\n\n" +
	"# App types\n\n" +
	"The `type` of a [`homelabops_app`](../resources/app.md) tells the provider how to configure, check and update the software. " +
	"A new image replaces the instances with the type's [strategy](rollout-rules.md#strategies). " +
	"A volume or a device can [add downtime](rollout-rules.md#downtime).\n\n" +
	"If a type reloads, configuration that the software can reload is updated in place. " +
	"If the software rejects the new configuration, the apply fails and the old configuration stays active.\n\n" +
	"To replace a built-in health check, set `health`. Write durations as `\"30s\"` or `\"5m\"`.\n\n" +
	"| Type | Strategy | Reloads |\n| --- | --- | --- |\n"

// All returns the page of all App types. root is the directory of the repository.
func All(types *renderer.Registry, root string) (string, error) {
	var overview, sections strings.Builder
	texts := described{}
	for _, name := range types.Types() {
		one, err := types.Get(name)
		if err != nil {
			return "", err
		}
		t := one.Type()
		if t.Image == "" {
			return "", fmt.Errorf("the App type %s doesn't say which images work: set Type.Image", name)
		}
		if _, err := os.Stat(filepath.Join(root, ExamplePath(t))); err != nil {
			return "", fmt.Errorf("could not find the example of App type %s: %w", name, err)
		}
		_, reloads := one.(renderer.Reloader)
		fmt.Fprintf(&overview, "| [`%[1]s`](#%[1]s) | %[2]s | %[3]s |\n", name, strategies[t.Class], yesOrNo[reloads])
		sections.WriteString(texts.section(t))
	}
	return header + overview.String() + sections.String(), nil
}
