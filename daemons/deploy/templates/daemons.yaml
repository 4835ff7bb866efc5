{{- /* The daemons with their Services, patched like those of the overlay eks/, and then by the values. */ -}}
{{- $files := list "base/gateway.yaml" "base/scheduler.yaml" "base/cluster.yaml" "base/admin.yaml" "base/autoscaler.yaml" }}
{{- range $object := include "quorate.objects" (prepend $files .) | fromJsonArray }}
  {{- $name := .metadata.name }}
  {{- $common := list }}
  {{- if ne .kind "Service" }}{{ $common = list "base/daemon.yaml" "eks/daemon.yaml" }}{{ end }}
  {{- if eq .kind "Deployment" }}{{ $common = append $common "base/monitor.yaml" }}{{ end }}
  {{- range $common }}
    {{- include "quorate.patch" (list $object.spec ($.Files.Get . | fromYaml).spec) }}
  {{- end }}
  {{- range include "quorate.objects" (list $ "base/modules.yaml" "eks/gateway.yaml") | fromJsonArray }}
    {{- if and (eq .kind $object.kind) (eq .metadata.name $name) }}{{ include "quorate.patch" (list $object .) }}{{ end }}
  {{- end }}

  {{- if ne .kind "Service" }}
    {{- $pod := .spec.template.spec }}
    {{- $own := get $.Values.daemons $name | default dict }}
    {{- include "quorate.patch" (list $pod (include "quorate.settings" $ | fromYaml)) }}
    {{- if and $.Values.backup.url (eq $name "cluster") }}
      {{- include "quorate.patch" (list $pod (include "quorate.backupKey" $ | fromYaml)) }}
    {{- end }}
    {{- include "quorate.patch" (list .spec (pick $own "replicas")) }}
    {{- include "quorate.patch" (list $pod (pick $.Values "volumes")) }}
    {{- include "quorate.patch" (list (first $pod.containers) (pick $.Values "env" "volumeMounts")) }}
    {{- include "quorate.patch" (list (first $pod.containers) (pick $own "resources")) }}
    {{- include "quorate.place" (list .spec.template $) }}
  {{- else if eq $name "gateway" }}
    {{- include "quorate.patch" (list .metadata (pick $.Values.service "annotations")) }}
    {{- include "quorate.patch" (list .spec (pick $.Values.service "type")) }}
    {{- if and $.Values.aws.autoMode (eq .spec.type "LoadBalancer") }}
      {{- $_ := set .spec "loadBalancerClass" "eks.amazonaws.com/nlb" }}
      {{- $_ := unset .metadata.annotations "service.beta.kubernetes.io/aws-load-balancer-type" }}
    {{- end }}
    {{- include "quorate.patch" (list (first .spec.ports) (pick $.Values.service "nodePort")) }}
  {{- end }}
  {{- $_ := set .metadata "namespace" $.Release.Namespace }}
---
{{ toYaml . }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate.configName" . }}
  namespace: {{ .Release.Namespace }}
  annotations:
    helm.sh/resource-policy: keep # the former pods need theirs until a rollout has succeeded
data:
  quorate.toml: {{ include "quorate.config" . | toJson }}
