{{- /* Service accounts with their roles, disruption budgets, network policies and the storage class. */ -}}
{{- $aws := .Values.aws }}
{{- $account := required "set `aws.account` to the twelve digits of your account, in quotes" $aws.account }}
{{- range include "quorate.objects" (list . "base/accounts.yaml" "eks/budgets.yaml" "eks/network.yaml") | fromJsonArray }}
  {{- $_ := set .metadata "namespace" $.Release.Namespace }}
  {{- range .subjects }}{{ $_ := set . "namespace" $.Release.Namespace }}{{ end }}
  {{- if eq .kind "ServiceAccount" }}
    {{- /* Kubernetes owns the account `default`. The pods of worker sets refuse its token themselves. */}}
    {{- if eq .metadata.name "default" }}{{ continue }}{{ end }}
    {{- $role := printf "arn:%s:iam::%s:role/%s%s" $aws.partition $account $aws.prefix .metadata.name }}
    {{- if not $aws.podIdentity }}{{ $_ := set .metadata "annotations" (dict "eks.amazonaws.com/role-arn" $role) }}{{ end }}
  {{- else if and $aws.podIdentity (eq .metadata.name "engines") }}
    {{- $agent := fromYaml "{to: [{ipBlock: {cidr: 169.254.170.23/32}}], ports: [{protocol: TCP, port: 80}]}" }}
    {{- $_ := set .spec "egress" (append .spec.egress $agent) }}
  {{- end }}
  {{- include "quorate.aws" (list . $.Values) }}
---
{{ toYaml . | replace "metadata.name: etcd" (print "metadata.name: " $.Values.etcd.namespace) }}
{{- end }}
{{- if not .Values.storageClass }}
{{- $class := .Files.Get "eks/storage.yaml" | fromYaml }}
{{- include "quorate.aws" (list $class .Values) }}
---
{{ toYaml $class }}
{{- end }}
