# A custom template calls a function that Gitea no longer has.
configs:
  links: {content: '{{Str2html "<a href=/help>Help</a>"}}'}
services:
  app:
    configs: [{source: links, target: /var/lib/gitea/custom/templates/custom/extra_links.tmpl}]
