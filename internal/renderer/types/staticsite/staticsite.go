// Package staticsite is the App type static-site: files served by nginx.
package staticsite

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/nginxconf"
)

// Renderer implements the App type "static-site".
type Renderer struct{ renderer.NoopPromote }

var (
	_ renderer.Renderer  = Renderer{}
	_ renderer.Reloader  = Renderer{}
	_ renderer.Validator = Renderer{}
	_ renderer.Ports     = Renderer{}
)

// Type implements renderer.Renderer.
func (Renderer) Type() renderer.Type {
	return renderer.Type{
		Name: "static-site",
		Description: "Files served by nginx. Changed `content` is updated in place, file by file, so that no request sees a missing or incomplete file. " +
			"Other files in `params.root` stay.\n\n" +
			"The provider configures nginx. An instance is healthy when `/` returns status 200.",
		Image: "Use the official container image, such as `nginx:1.28.0`. " +
			"On a system image, [install nginx with cloud-init](images.md#system-images-with-cloud-init).",
		Class: app.Stateless,
		Params: []renderer.Param{
			{Name: "content", Kind: renderer.Texts, Required: true, Check: checkContent, Description: "Files to serve, keyed by their path below `root`, " +
				"for example `{ \"index.html\" = \"…\", \"css/site.css\" = file(\"site.css\") }`. `index.html` is required unless `health` is set."},
			{Name: "root", Kind: renderer.String, Default: "/var/www", Check: checkRoot, Description: "Folder of the content in the instance."},
			{Name: "port", Kind: renderer.Port, Default: 8080, Description: "Port to listen on."},
			{Name: "ipv6", Kind: renderer.Bool, Default: true, Description: "Whether to also listen on IPv6. Set it to `false` if the server's kernel has IPv6 disabled."},
		},
	}
}

// Desired implements renderer.Renderer.
func (Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	spec.Container = a.Container.Or(renderer.Container{StopSignal: nginxconf.StopSignal})
	if err := spec.AddFiles(renderer.File{Path: nginxconf.Path, Content: configuration(a.Params)}); err != nil {
		return renderer.Spec{}, err
	}
	content := a.Params.Texts("content")
	names := slices.Sorted(maps.Keys(content))
	for _, name := range names {
		if err := spec.AddInPlaceFiles(renderer.File{Path: path.Join(a.Params.String("root"), name), Content: content[name]}); err != nil {
			return renderer.Spec{}, err
		}
	}
	if err := spec.AddInPlaceFiles(inventory(names)); err != nil {
		return renderer.Spec{}, err
	}
	return spec, nil
}

// configuration returns the content of nginx.conf. The document root needs no quoting, because checkRoot rejects special characters.
func configuration(p renderer.Params) string {
	port := p.Int("port")
	listen := fmt.Sprintf("        listen %d default_server;\n", port)
	if p.Bool("ipv6") {
		listen += fmt.Sprintf("        listen [::]:%d default_server;\n", port)
	}
	return nginxconf.Frame("    server {\n" + listen +
		"        root " + p.String("root") + ";\n" +
		"        index index.html;\n" +
		"        absolute_redirect off;\n" +
		"        location / {\n            try_files $uri $uri/ =404;\n        }\n" +
		"        location ~ /\\" + stagedPrefix + " {\n            return 404;\n        }\n" +
		"    }\n")
}

// Healthy implements renderer.Renderer.
func (Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	ofType := renderer.Health{HTTP: &renderer.HTTPProbe{Port: a.Params.Int("port"), Path: "/", Status: []int{200}}}
	if err := a.HealthOr(ofType).Probe(ctx, look, t); err != nil {
		return nginxconf.Explain(ctx, look, t, err)
	}
	return nil
}

// Validate implements renderer.Validator.
func (Renderer) Validate(a renderer.App) error {
	if !a.Known("params") {
		return nil
	}
	if _, ok := a.Params.Texts("content")["index.html"]; !ok && a.Health == nil && a.Known("health") {
		return fmt.Errorf(`content has no "index.html", so the health check of "/" would fail: add the file, or set health`)
	}
	if root := a.Params.String("root"); strings.HasPrefix(inventoryPath, root+"/") || strings.HasPrefix(nginxconf.Path, root+"/") {
		return fmt.Errorf("root %q contains configuration files that nginx must not serve: use a separate folder", root)
	}
	return nil
}

// Ports implements renderer.Ports.
func (Renderer) Ports(a renderer.App) []int { return []int{a.Params.Int("port")} }
