{{- $sync := int .Values.shutdown.syncTimeoutSeconds }}
{{- $drain := int .Values.shutdown.drainTimeoutSeconds }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "warren.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "warren.headlessService" . }}
  # A pod is ready only with a majority, so no pod may wait for the previous pod. Updates still take one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "warren.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "warren.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/settings: {{ include "warren.settings" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "warren.name" . }}
      # A service named warren would add variables such as WARREN_PORT, which the broker reads as settings.
      enableServiceLinks: false
      # The two waits and the drain of the preStop hook, and a minute for the broker's shutdown.
      terminationGracePeriodSeconds: {{ add $sync $sync $drain 60 }}
      affinity:
        podAntiAffinity:
          {{- $pods := dict "matchLabels" (include "warren.selector" . | fromYaml) }}
          {{- $term := dict "labelSelector" $pods "topologyKey" .Values.antiAffinity.topologyKey }}
          {{- if eq .Values.antiAffinity.mode "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $term }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {{ toJson $term }}
          {{- end }}
      {{- with .Values.podSecurityContext }}
      securityContext:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- range $key := list "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
      {{- with index $.Values $key }}
      {{- dict $key . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: warren
          image: {{ include "warren.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Stream clients with TLS connect to the host in a node's name, so that host must resolve.
            - name: RABBITMQ_NODENAME
              value: rabbit@$(POD_NAME).{{ include "warren.headlessService" . }}.{{ .Release.Namespace }}
            - name: RABBITMQ_USE_LONGNAME
              value: "true"
            - name: RABBITMQ_MNESIA_DIR
              value: /var/lib/rabbitmq/data
            - name: RABBITMQ_ERLANG_COOKIE
              valueFrom: {secretKeyRef: {name: {{ include "warren.secret" . | quote }}, key: cookie}}
            - name: RABBITMQ_DEFAULT_USER
              valueFrom: {secretKeyRef: {name: {{ include "warren.secret" . | quote }}, key: username}}
            - name: RABBITMQ_DEFAULT_PASS
              valueFrom: {secretKeyRef: {name: {{ include "warren.secret" . | quote }}, key: password}}
            {{- if (.Values.backup).enabled }}
            # Optional, so that a Secret without the key stops only the backups, and not the nodes.
            - name: WARREN_BACKUP_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ include "warren.secret" . | quote }}, key: backup-password, optional: true}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- range $name, $port := include "warren.clientPorts" . | fromYaml }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
            - {name: health, containerPort: 15673}
            - {name: prometheus, containerPort: 15692}
            - {name: nodes, containerPort: 25672}
            - {name: nodes-udp, containerPort: 25672, protocol: UDP}
          readinessProbe:
            httpGet: {path: /readyz, port: health}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          # /healthz also answers while the node reads its data or waits for a majority, where a restart would not help.
          livenessProbe:
            httpGet: {path: /healthz, port: health}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            preStop:
              exec:
                # The previous pod of an update is ready before its mirrors have caught up, hence the waits. The drain
                # runs even if a wait fails. The node's next start ends the maintenance mode.
                command:
                  - sh
                  - -c
                  - |
                    mqctl await_online_quorum_plus_one --timeout {{ $sync }} &&
                      mqctl await_online_synchronized_mirror --timeout {{ $sync }}
                    mqctl drain --force --timeout {{ $drain }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/rabbitmq}
            - {name: settings, mountPath: /etc/rabbitmq/conf.d, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/rabbitmq/tls, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: settings
          configMap: {name: {{ include "warren.name" . }}}
        - name: tmp
          emptyDir: {}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
