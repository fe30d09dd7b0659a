# A few lines that answer as Cilium's chart does: a schema, a refusal, a key without a default, images.
apiVersion: v2
name: cilium
version: 1.19.6
