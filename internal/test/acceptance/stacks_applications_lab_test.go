//go:build lab

package acceptance_test

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// postForm returns the body and the header of the response to a form.
func postForm(address string, form url.Values) (string, http.Header, error) {
	client := http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.PostForm(address, form)
	if err != nil {
		return "", nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), response.Header, err
}

const wordPressProject = `volumes: {db: , uploads: }
services:
  db:
    image: mariadb:10.11
    restart: always
    environment: {MARIADB_DATABASE: blog, MARIADB_USER: blog, MARIADB_PASSWORD: secret}
    volumes: [db:/var/lib/mysql]
  web:
    image: wordpress:${TAG}
    restart: always
    ports: ["${LISTEN}:80:80"]
    environment: {WORDPRESS_DB_HOST: db, WORDPRESS_DB_NAME: blog, WORDPRESS_DB_USER: blog, WORDPRESS_DB_PASSWORD: secret}
    volumes: [uploads:/usr/share/wordpress/wp-content/uploads]
`

// wordPressDamage continues wordPressProject.
const wordPressDamage = `    command:
      - sh
      - -ec
      - |
        php -r '(new mysqli("db", "blog", "secret", "blog"))->query("drop table wp_posts");'
        rm wp-content/uploads/*/*/*.txt
        echo posts and uploads are deleted
        exit 1
`

func TestOfficialStackWordPress(t *testing.T) {
	const listen = "127.0.0.61"
	s := newStage(t)
	run := s.cli()
	config := func(tag, more string) string {
		run.file("blog/compose.yaml", wordPressProject+more)
		return s.provider() + stack("blog", fmt.Sprintf("variables = { LISTEN = %q, TAG = %q }", listen, tag))
	}
	request := func(path, body string) string {
		t.Helper()
		page, err := call("http://"+listen+path, body)
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		return page
	}
	rpc := func(method string, fields map[string]string) string {
		t.Helper()
		body := "<methodCall><methodName>" + method + "</methodName><params><param><value>1</value></param>" +
			"<param><value>admin</value></param><param><value>password</value></param><param><value><struct>"
		for name, value := range fields {
			body += "<member><name>" + name + "</name><value>" + value + "</value></member>"
		}
		return request("/xmlrpc.php", body+"</struct></value></param></params></methodCall>")
	}
	uploads := map[string]string{} // paths by the title of their post
	// publish adds a post and a file, and checks that this release serves all that were added so far.
	publish := func(release, title string) {
		t.Helper()
		says(t, rpc("wp.newPost", map[string]string{"post_title": title, "post_status": "publish"}), "<params>")
		reply := rpc("wp.uploadFile", map[string]string{"name": title + ".txt", "type": "text/plain", "bits": "file " + title})
		says(t, reply, "/wp-content/uploads/")
		_, rest, _ := strings.Cut(reply, "/wp-content/uploads/")
		uploads[title], _, _ = strings.Cut(rest, "<")
		feed := request("/index.php?feed=rss2", "")
		says(t, feed, "?v="+release)
		for title, path := range uploads {
			says(t, feed, "<title>"+title+"</title>")
			says(t, request("/wp-content/uploads/"+path, ""), "file "+title)
		}
	}

	run.apply(config("6.1", ""))
	page, _, err := postForm("http://"+listen+"/wp-admin/install.php?step=2", url.Values{
		"weblog_title": {"Blog"}, "user_name": {"admin"}, "admin_email": {"admin@blog.example"},
		"admin_password": {"password"}, "admin_password2": {"password"},
	})
	if err != nil {
		t.Fatal(err)
	}
	says(t, page, "WordPress has been installed")
	publish("6.1", "installed")

	run.apply(config("6.8", ""))
	says(t, request("/wp-admin/upgrade.php?step=1", ""), "database has been successfully updated")
	publish("6.8", "updated")

	out := run.fails(config("6.8", wordPressDamage))
	says(t, out, "Error: Rolled back")
	_, output, _ := strings.Cut(out, "Last output of blog-web")
	says(t, output, "posts and uploads are deleted")
	publish("6.8", "restored")
	run.write(config("6.8", ""))
	run.settled()
	run.destroy()
}
