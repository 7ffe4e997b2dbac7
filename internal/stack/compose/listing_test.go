package compose

import (
	"strings"
	"testing"
)

func TestASecretInALabelHidesItsServiceOrItsWidget(t *testing.T) {
	hiddenBy := func(label string) string { return `"secret":["` + label + `"],"hidden":true}` }
	for keys, want := range (files{
		`labels: {rule: "${DOMAIN}", a: "${PUBLIC}"}`:                            `"labels":{"a":"shown","rule":"example.net"},"exposed":["80"]`,
		`labels: {rule: a, users: "me:${KEY}"}`:                                  hiddenBy("users"),
		`labels: [rule=a, "users=me:${DB_PASSWORD}"]`:                            hiddenBy("users"),
		`deploy: {labels: {url: "${URL}"}}`:                                      hiddenBy("url"),
		`labels: {a.basicauth.users: "${DOMAIN}"}`:                               hiddenBy("a.basicauth.users"),
		`labels: {a.basicauth.users: written}`:                                   `"labels":{"a.basicauth.users":"written"}`,
		`label_file: a.labels`:                                                   hiddenBy("label_file"),
		`labels: {rule: a, homepage.widget.key: "${KEY}", homepage.widget.a: b}`: `"labels":{"rule":"a"},`,
		`labels: {homepage.widget.key: "${KEY}", users: "${KEY}"}`:               `"hidden":true`,
		`labels: {rule: a, kuma.db.password: "${KEY}", kuma.db.name: b}`:         `"labels":{"rule":"a"},`,
		`labels: {homepage.widget.type: a}`:                                      `"labels":{"homepage.widget.type":"a"}`,
	}) {
		all := web(keys, "environment: [KEY]")
		all[".env"] = "DOMAIN=example.net\nDB_PASSWORD=hunter2-long\nURL=db://me:hunter2-long@db"
		in := input(t, all)
		in.Variables = files{"PUBLIC": "shown"}
		in.Secrets = []string{"KEY"}
		l := serviceOf(t, in, "web").ListingWith(Image{Port: 80})
		tellsTooMuch := l.Hidden && len(l.Labels) > 0
		if got := l.Text(); !strings.Contains(got, want) || strings.Contains(got, "hunter2") || tellsTooMuch {
			t.Errorf("%s: got %s, want %s", keys, got, want)
		}

		in.SharesSecretLabels = true
		if shared := serviceOf(t, in, "web").Listing(); (len(shared.SecretLabels) > 0) != strings.HasPrefix(keys, "label_file") {
			t.Errorf("%s: with shared labels, got %s", keys, shared.Text())
		}
	}
}
