# The image lacks a module of PHP. Apache keeps running.
services:
  app: {image: "mediawiki:1.43-broken"}
