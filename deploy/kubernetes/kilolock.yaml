# Two servers on an external PostgreSQL, and an hourly refresh that detects drift.
# docs/operate/deployment.md prepares the database and its roles.
#
#   kubectl create secret generic kilolock --from-literal=database-url=postgresql://kld:…@db.example.com/kilolock \
#       --from-literal=query-url=postgresql://kl_query:…@db.example.com/kilolock
#   kubectl apply -f deploy/kubernetes/kilolock.yaml
#   kld token create refresh --permission state:read --permission state:write
#   kubectl create secret generic kilolock-refresh --from-literal=KL_TOKEN=… --from-literal=AWS_ACCESS_KEY_ID=…
#
# If the role kld lacks the privileges to install or upgrade the schema, the servers wait, and log the statements that an
# administrator must run. Put an ingress with TLS in front of the service.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kilolock
  labels: {app: kilolock}
spec:
  replicas: 2
  selector:
    matchLabels: {app: kilolock}
  template:
    metadata:
      labels: {app: kilolock}
    spec:
      # Requests may take some seconds to finish.
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 999}
      containers:
        - name: kld
          image: registry.example.com/kilolock:0.22.0
          env:
            - name: KL_DATABASE_URL
              valueFrom: {secretKeyRef: {name: kilolock, key: database-url}}
            - name: KL_QUERY_URL # without it, queries and policies fail
              valueFrom: {secretKeyRef: {name: kilolock, key: query-url, optional: true}}
            - {name: KL_AUTH, value: database}
          ports:
            - {name: http, containerPort: 8080}
          startupProbe:
            httpGet: {path: /versionz, port: http}
            periodSeconds: 1
            failureThreshold: 86400 # kld waits until an administrator has run `kld migrate`
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2 # after an upgrade, requests go to the new servers at once
            failureThreshold: 1
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /versionz, port: http}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 2Gi} # twice the size of the largest state, plus headroom
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
---
apiVersion: v1
kind: Service
metadata:
  name: kilolock
spec:
  selector: {app: kilolock}
  ports:
    - {name: http, port: 80, targetPort: http}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: kilolock-refresh
spec:
  schedule: "17 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        spec:
          restartPolicy: Never
          initContainers:
            # Your own image, with the output of `terraform providers mirror` in /providers.
            - name: providers
              image: registry.example.com/terraform-providers:latest
              command: [cp, -r, /providers/., /mirror]
              volumeMounts:
                - {name: mirror, mountPath: /mirror}
          containers:
            - name: refresh
              image: registry.example.com/kilolock:0.22.0
              # If the states need different credentials, copy this CronJob and its secret for each cloud
              # account, and select that account's states: add -only, prod to the list.
              command: [kl, refresh, -all, -older-than, 24h, -jobs, "4"]
              env:
                - {name: KL_STATE_URL, value: "http://kilolock"}
                - {name: KL_PROVIDER_PATH, value: /mirror}
              envFrom:
                - secretRef: {name: kilolock-refresh}
              volumeMounts:
                - {name: mirror, mountPath: /mirror}
          volumes:
            - name: mirror
              emptyDir: {}
