{{- /* The three members of etcd/, unless the operator has an etcd. */ -}}
{{- if not .Values.etcd.endpoints }}
{{- if ne .Values.etcd.namespace "etcd" }}{{ fail "`etcd.namespace` is for an etcd of your own, and needs `etcd.endpoints`" }}{{ end }}
{{- range include "quorate.objects" (list . "etcd/etcd.yaml") | fromJsonArray }}
  {{- if ne .kind "StorageClass" }}{{ $_ := set .metadata "namespace" "etcd" }}{{ end }}
  {{- if eq .kind "StatefulSet" }}
    {{- $image := required "set `etcd.image`, or `etcd.endpoints` for an etcd of your own" $.Values.etcd.image }}
    {{- $_ := set (first .spec.template.spec.containers) "image" $image }}
    {{- include "quorate.place" (list .spec.template $) }}
    {{- $etcd := $.Values.etcd }}{{ $container := first .spec.template.spec.containers }}
    {{- /* An upgrade with --reuse-values has none of these values. */}}
    {{- with $etcd.quotaMiB }}
      {{- $_ := set $container "args" (append (initial $container.args) (print "--quota-backend-bytes=" (mul . 1048576))) }}
      {{- if gt (int .) 2048 }}{{ $_ := set $container.resources.limits "memory" (print (int .) "Mi") }}{{ end }}
    {{- end }}
    {{- $claim := (first .spec.volumeClaimTemplates).spec }}
    {{- with $etcd.disk }}{{ $_ := set $claim.resources.requests "storage" . }}{{ end }}
    {{- with $etcd.storageClass }}{{ $_ := set $claim "storageClassName" . }}{{ end }}
  {{- else if and (eq .kind "StorageClass") $.Values.etcd.storageClass }}
    {{- continue }}
  {{- end }}
  {{- include "quorate.aws" (list . $.Values) }}
---
{{ toYaml . | replace "metadata.name: quorate" (print "metadata.name: " $.Release.Namespace) }}
{{- end }}
{{- end }}
