# The settings name a plugin that the image doesn't have.
configs:
  settings:
    content: |
      [auth]
      type = radicale_imap
