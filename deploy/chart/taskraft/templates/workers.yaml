{{- if or .Values.workers.replicas .Values.workers.autoscaled }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-workers
  labels: {{ template "taskraft.workers" . }}
spec:
  {{- if not .Values.workers.autoscaled }}
  replicas: {{ .Values.workers.replicas }}
  {{- end }}
  selector:
    matchLabels: {{ template "taskraft.workers" . }}
  template:
    metadata:
      labels: {{ template "taskraft.workers" . }}
      {{- with .Values.workers.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60 # running tasks may end
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      {{- with .Values.workers.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with .Values.workers.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      {{- with .Values.workers.priorityClassName }}
      priorityClassName: {{ toJson . }}
      {{- end }}
      {{- with .Values.workers.serviceAccountName }}
      serviceAccountName: {{ toJson . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      containers:
        - name: worker
          image: {{ .Values.workers.image }}
          command:
            - taskraft
            - worker
            - run
            - --masters={{ .Release.Name }}:7400
            - --slots={{ int .Values.workers.slots }}
            {{- range .Values.workers.queues }}
            - {{ toJson (printf "--queue=%s" .) }}
            {{- end }}
            {{- range .Values.workers.allowCommands }}
            - {{ toJson (printf "--allow-command=%s" .) }}
            {{- end }}
            {{- /* The value is missing after helm upgrade --reuse-values. */}}
            {{- if ne (toJson .Values.workers.confine) "false" }}
            - --confine
            {{- end }}
            {{- with .Values.workers.healthPort }}
            - --health-addr=:{{ int . }}
            {{- end }}
            {{- range .Values.workers.extraArgs }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.workers.healthPort }}
          livenessProbe: # a command that is being stopped has a minute to exit
            httpGet: {path: /livez, port: {{ int . }}}
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: {{ int . }}}
          {{- end }}
          {{- if .Values.workers.audience }}
          env:
            - {name: TASKRAFT_TOKEN_FILE, value: /var/run/secrets/taskraft/token}
            - {name: TASKRAFT_CA_FILE, value: /var/run/secrets/taskraft/ca.pem}
          volumeMounts:
            - {name: identity, mountPath: /var/run/secrets/taskraft, readOnly: true}
          {{- else }}
          envFrom: # their token
            - secretRef: {name: {{ .Values.workers.tokenSecret }}}
          {{- end }}
          resources: {{ toJson .Values.workers.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
      {{- with .Values.workers.audience }}
      volumes:
        - name: identity
          projected:
            sources:
              - serviceAccountToken: {path: token, audience: {{ toJson . }}, expirationSeconds: 3600}
              - configMap: {name: {{ $.Values.workers.caConfigMap | default "taskraft-ca" | toJson }}}
      {{- end }}
{{- end }}
