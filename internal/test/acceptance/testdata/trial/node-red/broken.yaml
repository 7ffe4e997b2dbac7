# The settings need a module that the image doesn't have.
configs:
  settings: {content: 'module.exports = {functionGlobalContext: {bcrypt: require("bcrypt")}}'}
services:
  app:
    configs: [{source: settings, target: /data/settings.js}]
