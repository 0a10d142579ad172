# Backs the cluster up each night, and drops the snapshot once it is uploaded. Set the image and --to before you apply it.
# A run blocks later runs until it ends, so activeDeadlineSeconds ends a stuck run after 20 hours.
# Alerts cannot detect a job that has never reached a node, so check the first run yourself.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: starling-backup
spec:
  schedule: "0 2 * * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    spec:
      activeDeadlineSeconds: 72000
      backoffLimit: 2
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: {runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
          containers:
            - name: backup
              image: registry.example.com/starling:VERSION
              args:
                - admin
                - --host=starling
                - --username=cassandra
                - --tls-authority=/tls/ca.crt
                - --tls-name=starling-node
                - snapshot
                - --to=s3://bucket/starling
                - --drop
              env:
                - name: STARLING_PASSWORD
                  valueFrom: {secretKeyRef: {name: starling-auth, key: password}}
              securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
              volumeMounts:
                - {name: tls, mountPath: /tls, readOnly: true}
          volumes:
            - name: tls
              secret: {secretName: starling-tls, defaultMode: 0440}
