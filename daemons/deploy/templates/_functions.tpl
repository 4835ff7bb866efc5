{{/* The objects in some of the chart's files, as a list in JSON. Arguments: the root, and the files. */}}
{{- define "quorate.objects" -}}
{{- $all := list -}}
{{- range rest . -}}
  {{- range regexSplit "(?m)^---\\s*$" ((first $).Files.Get .) -1 -}}
    {{- $all = append $all (fromYaml .) -}}
  {{- end -}}
{{- end -}}
{{- toJson $all -}}
{{- end -}}

{{/* Changes a map by a patch, as kustomize does: items of lists merge by their names, and null removes a field. */}}
{{- define "quorate.patch" -}}
{{- $target := first . -}}
{{- range $key, $value := last . -}}
  {{- $former := get $target $key -}}
  {{- if kindIs "invalid" $value -}}
    {{- $_ := unset $target $key -}}
  {{- else if and (kindIs "map" $former) (kindIs "map" $value) -}}
    {{- include "quorate.patch" (list $former $value) -}}
  {{- else if and (kindIs "slice" $former) (kindIs "slice" $value) -}}
    {{- range $item := $value -}}
      {{- $same := dict -}}
      {{- range $former }}{{ if eq .name $item.name }}{{ $same = . }}{{ end }}{{ end -}}
      {{- if not $same }}{{ $former = append $former $same }}{{ end -}}
      {{- include "quorate.patch" (list $same $item) -}}
    {{- end -}}
    {{- $_ := set $target $key $former -}}
  {{- else -}}
    {{- $_ := set $target $key (deepCopy $value) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The labels that the nodes of all pods need, in JSON. An installation that has run without an architecture may have an image
for any, and the chart's selector would override one in `config`. */}}
{{- define "quorate.nodeSelector" -}}
{{- $label := "kubernetes.io/arch" }}{{ $architecture := .Values.architecture -}}
{{- if and (not $architecture) (not (contains "node_selector" .Values.config)) -}}
  {{- $architecture = "amd64" -}}
  {{- with lookup "apps/v1" "Deployment" .Release.Namespace "cluster" -}}
    {{- $architecture = dig "spec" "template" "spec" "nodeSelector" $label "any" . -}}
  {{- end -}}
{{- end -}}
{{- $own := dict -}}
{{- if and $architecture (ne $architecture "any") }}{{ $own = dict $label $architecture }}{{ end -}}
{{- merge (deepCopy .Values.nodeSelector) $own | toJson -}}
{{- end -}}

{{/* Changes one of the chart's objects for EKS Auto Mode and for the operator's key. Arguments: the object, and the values. */}}
{{- define "quorate.aws" -}}
{{- $object := first . }}{{ $aws := (last .).aws -}}
{{- if eq $object.kind "StorageClass" -}}
  {{- if $aws.autoMode }}{{ $_ := set $object "provisioner" "ebs.csi.eks.amazonaws.com" }}{{ end -}}
  {{- with $aws.volumeKey }}{{ $_ := set $object.parameters "kmsKeyId" . }}{{ end -}}
{{- else if and $aws.autoMode (eq $object.kind "NetworkPolicy") -}}
  {{- /* DNS has no pods there, and answers at an address of the Services' range. */ -}}
  {{- range $object.spec.egress -}}
    {{- if contains "kube-dns" (toJson .to) }}{{ $_ := set . "to" (append .to (dict "ipBlock" (dict "cidr" "0.0.0.0/0"))) }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Gives a pod template the values for all pods. Arguments: the template, and the root. */}}
{{- define "quorate.place" -}}
{{- $pod := first . }}{{ $values := (last .).Values -}}
{{- with include "quorate.nodeSelector" (last .) | fromJson }}{{ $_ := set $pod.spec "nodeSelector" . }}{{ end -}}
{{- with $values.priorityClass }}{{ $_ := set $pod.spec "priorityClassName" . }}{{ end -}}
{{- with $values.tolerations }}{{ $_ := set $pod.spec "tolerations" . }}{{ end -}}
{{- with $values.podAnnotations }}{{ $_ := set $pod.metadata "annotations" . }}{{ end -}}
{{- end -}}

{{/* A map of texts as an inline table of TOML. */}}
{{- define "quorate.table" -}}
{{- $pairs := list -}}
{{- range $key, $value := . }}{{ $pairs = append $pairs (printf "%s = %s" (toJson $key) (toJson $value)) }}{{ end -}}
{ {{ join ", " $pairs }} }
{{- end -}}

{{/* The file quorate.toml. The operator's text comes before the comment of the first section, so it can have keys
without a section. */}}
{{- define "quorate.config" -}}
{{- if regexMatch "(?m)^\\s*(\\[backup\\]|backup\\.)" .Values.config }}{{ fail "use the values `backup.*` in place of [backup] in `config`" }}{{ end -}}
{{- $parts := splitn "\n\n#" 2 (.Files.Get "base/quorate.toml") -}}
{{ $parts._0 }}{{ with .Values.config }}{{ "\n" }}{{ . }}{{ end }}

#{{ $parts._1 }}
{{- end -}}

{{/* The name of its ConfigMap ends in a digest, so that a change starts a rollout. */}}
{{- define "quorate.configName" -}}
quorate-{{ include "quorate.config" . | sha256sum | trunc 10 }}
{{- end -}}

{{/* What the values change in the pod of each daemon. An earlier image refuses settings that it does not know, so only
those that are used appear. */}}
{{- define "quorate.settings" -}}
containers:
  - name: daemon
    image: {{ required "set `image` to the image that you have pushed" .Values.image | quote }}
    env:
      - {name: QUORATE_KUBERNETES_IMAGE, value: {{ quote .Values.image }}}
      {{- if ne .Values.aws.prefix "quorate-" }}
      - {name: QUORATE_SQS_PREFIX, value: {{ quote .Values.aws.prefix }}}
      {{- end }}
      {{- if ne .Values.aws.table "quorate-records" }}
      - {name: QUORATE_DYNAMO_TABLE, value: {{ quote .Values.aws.table }}}
      {{- end }}
      {{- with .Values.aws.bucket }}
      - {name: QUORATE_AWS_BUCKET, value: {{ quote . }}}
      {{- end }}
      {{- with without (list (int (.Values.etcd.quotaMiB | default 2048))) 2048 }}
      - {name: QUORATE_ETCD_QUOTA_MIB, value: {{ first . | quote }}}
      {{- end }}
      {{- with .Values.etcd.endpoints }}
      - {name: QUORATE_ETCD_ENDPOINTS, value: {{ quote . }}}
      {{- end }}
      {{- with .Values.storageClass }}
      - {name: QUORATE_KUBERNETES_STORAGE_CLASS, value: {{ quote . }}}
      {{- end }}
      {{- with .Values.priorityClass }}
      - {name: QUORATE_KUBERNETES_PRIORITY_CLASS, value: {{ quote . }}}
      {{- end }}
      {{- with include "quorate.nodeSelector" . | fromJson }}
      - {name: QUORATE_KUBERNETES_NODE_SELECTOR, value: {{ include "quorate.table" . | toJson }}}
      {{- end }}
      {{- with .Values.podAnnotations }}
      - {name: QUORATE_KUBERNETES_ANNOTATIONS, value: {{ include "quorate.table" . | toJson }}}
      {{- end }}
      {{- with .Values.tolerations }}
      - name: QUORATE_KUBERNETES_TOLERATIONS
        value: "{{ range . }}{{ .key }}{{ if ne (.operator | default "") "Exists" }}={{ .value }}{{ end }}{{ with .effect }}:{{ . }}{{ end }},{{ end }}"
      {{- end }}
      {{- if or .Values.backup.url .Values.backup.restore }}
      - {name: QUORATE_BACKUP_URL, value: {{ required "`backup.restore` needs `backup.url`" .Values.backup.url | quote }}}
      - {name: QUORATE_BACKUP_KEY, value: /etc/quorate-backup/backup.key}
      - {name: QUORATE_BACKUP_EVERY, value: {{ quote .Values.backup.every }}}
      - {name: QUORATE_BACKUP_KEEP, value: {{ quote .Values.backup.keep }}}
      - {name: QUORATE_BACKUP_RESTORE, value: {{ quote .Values.backup.restore }}}
      {{- end }}
volumes:
  - {name: config, configMap: {name: {{ include "quorate.configName" . }}}}
{{- end -}}

{{/* Only the cluster service gets the key of the backups. */}}
{{- define "quorate.backupKey" -}}
containers:
  - {name: daemon, volumeMounts: [{name: backup, mountPath: /etc/quorate-backup, readOnly: true}]}
volumes:
  - {name: backup, secret: {secretName: quorate-backup, defaultMode: 0440}}
{{- end -}}
